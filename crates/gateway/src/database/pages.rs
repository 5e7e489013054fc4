//! bbolt's pages. All numbers are little-endian.
//!
//! A page starts with its id (8 bytes), its kind (2), its number of elements (2) and the number of further pages that it fills (4).
//! The elements follow, and then their keys and values. An element locates its key relative to itself.

pub const HEADER_BYTES: usize = 16;
pub const ELEMENT_BYTES: usize = 16;

/// Its elements are a key's offset (4 bytes), its length (4) and the id of the page that starts with it (8).
pub const BRANCH: u16 = 0x01;
/// Its elements are flags, a key's offset, its length and the length of the value after it (4 bytes each).
pub const LEAF: u16 = 0x02;
/// Pages 0 and 1, of which the valid one with the later transaction counts.
pub const META: u16 = 0x04;
pub const FREE_LIST: u16 = 0x10;

/// The flag of a leaf's element whose value is a bucket: the id of its root page and a counter. With id 0, the page follows inline.
pub const BUCKET: u32 = 0x01;
pub const BUCKET_BYTES: usize = 16;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The size of a meta page's contents, without the checksum.
const META_BYTES: usize = 56;
/// The id of the list of free pages in the files that we write.
pub const FREE_LIST_PAGE: u64 = 2;

/// The contents of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    pub page_bytes: u32,
    /// The root of the bucket that holds all others.
    pub root: u64,
    /// The number of pages in use.
    pub pages: u64,
    pub transaction: u64,
}

impl Meta {
    pub fn encode(self) -> Vec<u8> {
        let mut bytes = [MAGIC, VERSION, self.page_bytes, 0].map(u32::to_le_bytes).concat();
        bytes.extend([self.root, 0, FREE_LIST_PAGE, self.pages, self.transaction].map(u64::to_le_bytes).concat());
        bytes.extend(checksum(&bytes).to_le_bytes());
        bytes
    }

    /// Returns `None` unless the bytes after a page's header are valid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (short, long) = (|at| field(bytes, at).map(u32::from_le_bytes), |at| field(bytes, at).map(u64::from_le_bytes));
        let is_valid = short(0)? == MAGIC && short(4)? == VERSION && long(META_BYTES)? == checksum(bytes.get(..META_BYTES)?);
        is_valid.then_some(Self { page_bytes: short(8)?, root: long(16)?, pages: long(40)?, transaction: long(48)? })
    }
}

/// The bytes of the number at an offset.
pub fn field<const BYTES: usize>(bytes: &[u8], offset: usize) -> Option<[u8; BYTES]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// FNV-1a.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xCBF2_9CE4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3))
}
