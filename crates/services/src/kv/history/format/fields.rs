//! The fields of which segments consist: little-endian numbers of `N` bytes, and byte strings after such a length.

use crate::kv::history::record::Stamps;

pub fn put_number<const N: usize>(output: &mut Vec<u8>, number: u64) {
    output.extend(number.to_le_bytes().into_iter().take(N));
}

pub fn put_string<const N: usize>(output: &mut Vec<u8>, string: &[u8]) {
    put_number::<N>(output, string.len() as u64);
    output.extend_from_slice(string);
}

pub fn put_stamps(output: &mut Vec<u8>, stamps: &Stamps) {
    put_string::<2>(output, stamps.previous());
    put_string::<2>(output, stamps.deletion());
}

pub fn take_number<const N: usize>(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = [0; 8];
    number.get_mut(..N)?.copy_from_slice(bytes.split_off(..N)?);
    Some(u64::from_le_bytes(number))
}

pub fn take_length<const N: usize>(bytes: &mut &[u8]) -> Option<usize> {
    take_number::<N>(bytes)?.try_into().ok()
}

pub fn take_string<'a, const N: usize>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length::<N>(bytes)?;
    bytes.split_off(..length)
}

pub fn take_stamps(bytes: &mut &[u8]) -> Option<Stamps> {
    Some(Stamps::new(take_string::<2>(bytes)?, take_string::<2>(bytes)?))
}
