//! The building blocks of the chunks' formats. Integers are little-endian.

use crate::Error;
use bytes::Bytes;
use std::hint::black_box;

const TRUNCATED: Error = Error::Malformed("a field lies outside its chunk");

const CACHE_LINE_BYTES: usize = 64;
/// Enough for a block with keys of usual length. A search skips most of a longer list.
const MAX_PRELOAD_BYTES: usize = 6 << 10;

/// Appends a length or an offset as 4 bytes. The limits on writes keep every chunk far below 4 GiB.
pub(crate) fn put_length(output: &mut Vec<u8>, length: usize) {
    output.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
}

/// Appends a byte string after its length.
pub(crate) fn put_string(output: &mut Vec<u8>, string: &[u8]) {
    put_length(output, string.len());
    output.extend_from_slice(string);
}

/// Brings bytes that are about to be searched into the processor's cache. These loads overlap, whereas each step of a binary search
/// would wait for memory on its own.
pub(crate) fn preload(bytes: &[u8]) {
    if bytes.len() <= MAX_PRELOAD_BYTES {
        black_box(bytes.iter().step_by(CACHE_LINE_BYTES).fold(0_u8, |sum, byte| sum ^ byte));
    }
}

/// Takes fields from the front of a byte string.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..length).ok_or(TRUNCATED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.take(N)?.try_into().or(Err(TRUNCATED))
    }

    pub fn u8(&mut self) -> Result<u8, Error> {
        self.array().map(u8::from_le_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_le_bytes)
    }

    pub fn length(&mut self) -> Result<usize, Error> {
        self.u32().map(|length| length as usize)
    }

    pub fn string(&mut self) -> Result<&'a [u8], Error> {
        let length = self.length()?;
        self.take(length)
    }
}

/// A list of byte strings that can be searched without decoding it: the count, the end of each item, and then the items.
#[derive(Clone, Debug)]
pub(crate) struct List {
    bytes: Bytes,
    count: usize,
}

impl List {
    pub fn encode<'a>(output: &mut Vec<u8>, items: impl ExactSizeIterator<Item = &'a [u8]> + Clone) {
        put_length(output, items.len());
        let mut end = items.len().saturating_add(1).saturating_mul(4);
        for item in items.clone() {
            end = end.saturating_add(item.len());
            put_length(output, end);
        }
        items.for_each(|item| output.extend_from_slice(item));
    }

    pub fn decode(bytes: Bytes) -> Result<Self, Error> {
        let count = Reader(&bytes).length()?;
        Ok(Self { bytes, count })
    }

    pub const fn len(&self) -> usize {
        self.count
    }

    pub fn item(&self, index: usize) -> Result<&[u8], Error> {
        let mut ends = Reader(self.bytes.get(index.saturating_mul(4)..).ok_or(TRUNCATED)?);
        let (before, end) = (ends.length()?, ends.length()?);
        let start = if index == 0 { self.count.saturating_add(1).saturating_mul(4) } else { before };
        self.bytes.get(start..end).ok_or(TRUNCATED)
    }

    /// The bytes of all items but the first.
    pub fn after_first(&self) -> Result<&[u8], Error> {
        let mut fields = Reader(&self.bytes);
        let _count = fields.length()?;
        self.bytes.get(fields.length()?..).ok_or(TRUNCATED)
    }

    /// An item that shares the list's memory.
    pub fn shared_item(&self, index: usize) -> Result<Bytes, Error> {
        self.item(index).map(|item| self.bytes.slice_ref(item))
    }

    /// The index of the first item, from `low` on, whose key is at least `key`; or the count. The keys must ascend.
    pub fn search(&self, mut low: usize, key: &[u8], key_of: impl Fn(&[u8]) -> Result<&[u8], Error>) -> Result<usize, Error> {
        let mut high = self.count;
        while low < high {
            let middle = low.midpoint(high);
            if key_of(self.item(middle)?)? < key {
                low = middle.saturating_add(1);
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_after_the_first_item_are_those_of_the_others() {
        let mut bytes = Vec::new();
        List::encode(&mut bytes, ["filter", "one", "two"].into_iter().map(str::as_bytes));
        assert_eq!(List::decode(bytes.clone().into()).unwrap().after_first(), Ok(b"onetwo".as_slice()));
        bytes.truncate(20);
        assert_eq!(List::decode(bytes.into()).unwrap().after_first(), Err(TRUNCATED));
    }
}
