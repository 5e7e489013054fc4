//! Reads the buckets of a bbolt file that may be damaged.

use super::pages::{BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, LEAF, Meta, field};
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The sizes of a page that bbolt can have been built with.
const PAGE_SIZES: Range<u32> = 512..(64 << 10) + 1;
/// The largest page with its overflow. etcd's values have at most 10 MiB, and a page has few of them.
const MAX_NODE_BYTES: u64 = 128 << 20;
const MAX_DEPTH: usize = 32;
const HASHED_BYTES_AT_ONCE: u64 = 1 << 20;

/// The place of a value in the file.
#[derive(Clone, Copy, Debug)]
pub struct Location {
    offset: u64,
    bytes: u64,
}

type Visitor<'a> = dyn FnMut(&[u8], &[u8], Location) -> io::Result<()> + 'a;

pub struct Reader {
    file: File,
    length: u64,
    meta: Meta,
}

impl Reader {
    /// Opens a snapshot and checks its hash, or opens a member's database, which has none.
    pub fn open(path: &Path) -> io::Result<Self> {
        if !path.metadata()?.is_file() {
            return Err(invalid("it is not a regular file"));
        }
        let file = File::open(path)?;
        // A running etcd reuses pages, and takes writes that the copy would miss. Not every file system has locks.
        if matches!(file.try_lock_shared(), Err(std::fs::TryLockError::WouldBlock)) {
            return Err(invalid("etcd is using it: stop that member, or save a snapshot"));
        }
        let meta_at = |offset: u64| {
            let mut page = [0; PAGE_SIZES.start as usize];
            file.read_exact_at(&mut page, offset).ok()?;
            Meta::decode(page.get(HEADER_BYTES..)?).filter(|meta| PAGE_SIZES.contains(&meta.page_bytes))
        };
        let first = meta_at(0).ok_or_else(|| invalid("it is not an etcd snapshot, as `etcdctl snapshot save` writes one"))?;
        let meta = meta_at(first.page_bytes.into()).filter(|second| second.transaction > first.transaction).unwrap_or(first);
        let reader = Self { length: file.metadata()?.len(), file, meta };
        if reader.length < meta.pages.saturating_mul(meta.page_bytes.into()) {
            return Err(invalid("it is cut off: save or copy it again"));
        }
        match reader.length.checked_rem(PAGE_SIZES.start.into()).map(|rest| rest as usize) {
            Some(0) => Ok(reader),
            Some(SHA256_OUTPUT_LEN) if reader.has_matching_hash()? => Ok(reader),
            _ => Err(invalid("its hash does not match its contents: save or copy it again")),
        }
    }

    fn has_matching_hash(&self) -> io::Result<bool> {
        let (end, mut hash) = (self.length.saturating_sub(SHA256_OUTPUT_LEN as u64), Context::new(&SHA256));
        for offset in (0..end).step_by(HASHED_BYTES_AT_ONCE as usize) {
            hash.update(&self.read(Location { offset, bytes: end.saturating_sub(offset).min(HASHED_BYTES_AT_ONCE) })?);
        }
        Ok(hash.finish().as_ref() == self.read(Location { offset: end, bytes: SHA256_OUTPUT_LEN as u64 })?)
    }

    /// Passes each key of a bucket to `visit`, in ascending order, with its value. A missing bucket is empty.
    pub fn for_each(&self, bucket: &str, mut visit: impl FnMut(&[u8], &[u8], Location) -> io::Result<()>) -> io::Result<()> {
        let (mut found, mut unread) = (None, self.length);
        self.visit_page(self.meta.root, 0, &mut unread, &mut |name, value, location| {
            if name == bucket.as_bytes() {
                found = Some((value.to_vec(), location.offset));
            }
            Ok(())
        })?;
        let Some((value, offset)) = found else { return Ok(()) };
        match (field(&value, 0).map(u64::from_le_bytes), value.get(BUCKET_BYTES..)) {
            (Some(0), Some(inline)) => {
                self.visit_node(inline, offset.saturating_add(BUCKET_BYTES as u64), 0, &mut unread, &mut visit)
            }
            (Some(root), _) => self.visit_page(root, 0, &mut unread, &mut visit),
            _ => Err(damaged()),
        }
    }

    pub fn read(&self, Location { offset, bytes }: Location) -> io::Result<Vec<u8>> {
        if bytes > MAX_NODE_BYTES || offset.saturating_add(bytes) > self.length {
            return Err(damaged());
        }
        let mut buffer = vec![0; bytes as usize];
        self.file.read_exact_at(&mut buffer, offset).map(|()| buffer)
    }

    /// `unread` is the size of the file less the pages visited, which ends a walk whose pages form a cycle.
    fn visit_page(&self, id: u64, depth: usize, unread: &mut u64, visit: &mut Visitor<'_>) -> io::Result<()> {
        let page_bytes = u64::from(self.meta.page_bytes);
        let offset = id.saturating_mul(page_bytes);
        let header = self.read(Location { offset, bytes: HEADER_BYTES as u64 })?;
        let further_pages = field(&header, 12).map(u32::from_le_bytes).filter(|_| field(&header, 0) == Some(id.to_le_bytes()));
        let bytes = u64::from(further_pages.ok_or_else(damaged)?).saturating_add(1).saturating_mul(page_bytes);
        *unread = unread.checked_sub(bytes).filter(|_| depth < MAX_DEPTH).ok_or_else(damaged)?;
        self.visit_node(&self.read(Location { offset, bytes })?, offset, depth, unread, visit)
    }

    fn visit_node(&self, node: &[u8], offset: u64, depth: usize, unread: &mut u64, visit: &mut Visitor<'_>) -> io::Result<()> {
        let short = |at: usize| field(node, at).map(u16::from_le_bytes).ok_or_else(damaged);
        let (kind, count) = (short(8)?, short(10)?);
        for element in (HEADER_BYTES..).step_by(ELEMENT_BYTES).take(count.into()) {
            match kind {
                BRANCH => {
                    let child = field(node, element.saturating_add(8)).map(u64::from_le_bytes).ok_or_else(damaged)?;
                    self.visit_page(child, depth.saturating_add(1), unread, visit)?;
                }
                LEAF => {
                    let (key, value, start) = leaf_element(node, element).ok_or_else(damaged)?;
                    visit(key, value, Location { offset: offset.saturating_add(start as u64), bytes: value.len() as u64 })?;
                }
                _ => return Err(damaged()),
            }
        }
        Ok(())
    }
}

/// The key and value of the element at an offset, and the offset of the value.
fn leaf_element(node: &[u8], element: usize) -> Option<(&[u8], &[u8], usize)> {
    let number = |at: usize| Some(u32::from_le_bytes(field(node.get(element..)?, at)?) as usize);
    let start = element.checked_add(number(4)?)?;
    let (key, rest) = node.get(start..)?.split_at_checked(number(8)?)?;
    Some((key, rest.get(..number(12)?)?, start.checked_add(key.len())?))
}

fn invalid(problem: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, problem)
}

fn damaged() -> io::Error {
    invalid("its pages are damaged: save or copy it again")
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use crate::database::writer::{Layout, Pair, Writer};
    use std::io::Write;

    fn encode(pairs: &[Pair]) -> Vec<u8> {
        let write = |output: &mut dyn Write, layout| {
            let mut writer = Writer::start(output, layout).unwrap();
            writer.bucket("b", pairs.iter().cloned().map(Ok)).unwrap();
            writer.bucket("a", []).unwrap();
            writer.finish().unwrap()
        };
        let (layout, mut bytes) = (write(&mut io::sink(), Layout::default()), Vec::new());
        assert_eq!((write(&mut bytes, layout).bytes(), layout.bytes() % 4096), (bytes.len() as u64, 0));
        bytes
    }

    fn decode(bytes: &[u8]) -> io::Result<Vec<Pair>> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(bytes).unwrap();
        let (reader, mut pairs) = (Reader::open(file.path())?, Vec::new());
        reader.for_each("b", |key, value, location| {
            assert_eq!(reader.read(location)?, value);
            pairs.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
        Ok(pairs)
    }

    fn pairs(count: u32, value_bytes: usize) -> Vec<Pair> {
        (0..count).map(|number| (number.to_be_bytes().into(), vec![number as u8; value_bytes])).collect()
    }

    #[test]
    fn trees_of_any_height_are_read_back_and_no_branch_has_one_child() {
        for (count, value_bytes) in [(0, 0), (1, 70_000), (3000, 0), (100, 9000), (101, 9000), (102, 9000), (202, 9000)] {
            let (pairs, bytes) = (pairs(count, value_bytes), encode(&pairs(count, value_bytes)));
            assert_eq!(decode(&bytes).unwrap(), pairs);
            let is_lone = |(id, page): (usize, &[u8])| page[..12] == [&id.to_le_bytes()[..], &[1, 0, 1, 0]].concat();
            assert!(!bytes.chunks(4096).enumerate().any(is_lone), "{count}");
        }
    }

    #[test]
    fn a_damaged_file_is_refused_or_read_without_a_panic() {
        let bytes = encode(&pairs(3, 9000));
        let hashed = [&bytes, ring::digest::digest(&SHA256, &bytes).as_ref()].concat();
        assert_eq!(decode(&hashed).unwrap().len(), 3);
        let error = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        assert_eq!(error(&[&bytes[..], &[0; 32]].concat()), "its hash does not match its contents: save or copy it again");
        assert_eq!(error(&bytes[..20_480]), "it is cut off: save or copy it again");
        assert!(error(b"text").starts_with("it is not an etcd snapshot"));
        // Page 12 is the branch, which now is its own first child.
        let mut cyclic = bytes.clone();
        cyclic[12 * 4096 + 24] = 12;
        assert_eq!(error(&cyclic), "its pages are damaged: save or copy it again");
        for offset in (0..bytes.len()).filter(|offset| offset % 4096 < 48) {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 0x81;
            assert!(decode(&damaged).map_or(true, |pairs| pairs.len() < 200));
        }
    }
}
