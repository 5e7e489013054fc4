//! Replaces an invalid `:authority` in a header block, which is encoded with HPACK (RFC 7541).
//!
//! A client and h2 each keep a table of recent fields, to which later blocks refer by position. A replaced field enters h2's table
//! at the same position and is no larger, so h2 evicts nothing that the client still has. No other field needs to be decoded.
//! Only an empty value grows, by one byte, and encoders take that from the static table instead of adding it to theirs.

use httlib_huffman::DecoderSpeed;
use hyper::http::uri::Authority;

/// The one character of the authority that replaces an invalid one.
pub const PLACEHOLDER: u8 = b'-';

const NAME: &[u8] = b":authority";
const HUFFMAN_NAME: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];
/// The static table's entry for `:authority`, whose value is empty.
const STATIC_INDEX: usize = 1;
/// The index of the newest entry in the dynamic table.
const NEWEST_INDEX: usize = 62;

/// Follows the header blocks of one connection.
#[derive(Default)]
pub struct FieldFilter {
    /// A bit for each entry of the dynamic table, set if it is an authority. The newest entry has the lowest bit. The table has
    /// 4,096 bytes, and an entry takes at least 32.
    authorities: u128,
}

enum Field<'a> {
    /// A reference to the entry at [`STATIC_INDEX`].
    EmptyAuthority,
    Authority(Literal<'a>),
    /// Any other field, or a reference to an authority that was checked when it entered the table.
    Other,
}

/// An encoded string.
struct Literal<'a> {
    is_huffman: bool,
    bytes: &'a [u8],
    /// The size of the string together with its length.
    encoded_bytes: usize,
}

impl FieldFilter {
    /// Returns the block with its first invalid authority replaced. Returns `None` if it has none, or if it is malformed, which
    /// makes h2 close the connection.
    pub fn repair(&mut self, block: &[u8]) -> Option<Vec<u8>> {
        let mut rest = block;
        let mut repaired = None;
        while !rest.is_empty() {
            let (invalid_bytes, replacement) = match self.read_field(&mut rest)? {
                _ if repaired.is_some() => continue,
                Field::EmptyAuthority => (1, [].as_slice()),
                Field::Authority(value) if !value.is_valid_authority()? => (value.encoded_bytes, [1, PLACEHOLDER].as_slice()),
                Field::Authority(_) | Field::Other => continue,
            };
            let start = block.len().checked_sub(rest.len())?.checked_sub(invalid_bytes)?;
            repaired = Some([block.get(..start)?, replacement, rest].concat());
        }
        repaired
    }

    fn read_field<'a>(&mut self, rest: &mut &'a [u8]) -> Option<Field<'a>> {
        let (index_mask, enters_table) = match *rest.first()? {
            // A reference to a whole entry.
            0x80.. => return Some(if read_integer(rest, 0x7f)? == STATIC_INDEX { Field::EmptyAuthority } else { Field::Other }),
            0x40..0x80 => (0x3f, true),
            // A new size for the table.
            0x20..0x40 => return read_integer(rest, 0x1f).map(|_| Field::Other),
            0..0x20 => (0x0f, false),
        };
        let is_authority = match read_integer(rest, index_mask)? {
            0 => Literal::read(rest)?.is_authority_name(),
            index => self.is_authority(index),
        };
        let value = Literal::read(rest)?;
        if enters_table {
            self.authorities = self.authorities.unbounded_shl(1) | u128::from(is_authority);
        }
        Some(if is_authority { Field::Authority(value) } else { Field::Other })
    }

    fn is_authority(&self, index: usize) -> bool {
        match index.checked_sub(NEWEST_INDEX) {
            Some(age) => u32::try_from(age).is_ok_and(|age| self.authorities.unbounded_shr(age) & 1 == 1),
            None => index == STATIC_INDEX,
        }
    }
}

impl<'a> Literal<'a> {
    fn read(rest: &mut &'a [u8]) -> Option<Self> {
        let bytes_before = rest.len();
        let is_huffman = *rest.first()? & 0x80 != 0;
        let length = read_integer(rest, 0x7f)?;
        let bytes = rest.split_off(..length)?;
        Some(Self { is_huffman, bytes, encoded_bytes: bytes_before.checked_sub(rest.len())? })
    }

    fn is_authority_name(&self) -> bool {
        self.bytes == if self.is_huffman { HUFFMAN_NAME } else { NAME }
    }

    /// Applies h2's own test. Returns `None` if the Huffman code is malformed.
    fn is_valid_authority(&self) -> Option<bool> {
        if !self.is_huffman {
            return Some(Authority::try_from(self.bytes).is_ok());
        }
        let mut decoded = Vec::new();
        httlib_huffman::decode(self.bytes, &mut decoded, DecoderSpeed::FourBits).ok()?;
        Some(Authority::try_from(decoded).is_ok())
    }
}

/// Reads an integer that starts in the bits `mask` of the first byte. As in h2, at most four more bytes may follow.
fn read_integer(rest: &mut &[u8], mask: u8) -> Option<usize> {
    let first = *rest.split_off_first()? & mask;
    let mut value = usize::from(first);
    if first < mask {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *rest.split_off_first()?;
        value = value.checked_add(usize::from(byte & 0x7f).checked_shl(shift)?)?;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Encodes a string of less than 127 bytes.
    pub fn plain(text: &str) -> Vec<u8> {
        [&[text.len() as u8], text.as_bytes()].concat()
    }

    pub fn huffman(text: &str) -> Vec<u8> {
        let mut code = Vec::new();
        httlib_huffman::encode(text.as_bytes(), &mut code).unwrap();
        [vec![0x80 | code.len() as u8], code].concat()
    }

    #[test]
    fn only_an_invalid_authority_is_replaced_however_it_is_encoded() {
        let spelled = [[vec![0x40], plain(":authority")].concat(), [vec![0], huffman(":authority")].concat()];
        for name in [vec![0x41], vec![0x01], vec![0x11]].into_iter().chain(spelled) {
            // The table's size becomes 4,096, and the path would be an invalid authority too.
            let block = |value| [vec![0x3f, 0xe1, 0x1f, 0x83], name.clone(), value, vec![0x44], plain("/a")].concat();
            let repair = |value| FieldFilter::default().repair(&block(value));
            for invalid in ["#initially=[https://a:1;https://b:2]", "run%2Fetcd.sock", "/run/etcd.sock", "a:1,b:2", "é", ""] {
                assert_eq!(repair(plain(invalid)), Some(block(plain("-"))), "{invalid}");
                assert_eq!(repair(huffman(invalid)), Some(block(plain("-"))), "{invalid}");
            }
            let long = [vec![0x7f, 0xe9, 0x06], vec![b'/'; 1000]].concat();
            assert_eq!(repair(long), Some(block(plain("-"))));
            for valid in ["localhost", "127.0.0.1:2379", "[::1]:2379"] {
                assert_eq!([repair(plain(valid)), repair(huffman(valid))], [None, None], "{valid}");
            }
        }
    }

    #[test]
    fn a_name_from_the_dynamic_table_is_recognised_as_it_ages() {
        let mut filter = FieldFilter::default();
        assert_eq!(filter.repair(&[vec![0x41], plain("localhost")].concat()), None);
        // Only the first of these two fields enters the table.
        assert_eq!(filter.repair(&[vec![0x44], plain("/a"), vec![0x04], plain("/b")].concat()), None);
        let named = |index: u8, value| [vec![0x0f, index.saturating_sub(15)], plain(value)].concat();
        assert_eq!([62, 63, 64].map(|index| filter.repair(&named(index, "/c"))), [None, Some(named(63, "-")), None]);
    }

    #[test]
    fn a_malformed_block_is_left_to_h2() {
        let endless_integer = [0x81, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        let huge_string = [0x41, 0x7f, 0xff, 0xff, 0xff, 0x7f, b'/'];
        let only_padding = [0x41, 0x84, 0xff, 0xff, 0xff, 0xff];
        for block in [&endless_integer[..], &huge_string, &only_padding, &[0x41], &[0x40, 0x01]] {
            assert_eq!(FieldFilter::default().repair(block), None, "{block:?}");
        }
    }
}
