//! Writes a bbolt file front to back, from keys in ascending order. It holds one page for each level of a tree.

use super::pages::{BRANCH, BUCKET, ELEMENT_BYTES, FREE_LIST, FREE_LIST_PAGE, HEADER_BYTES, LEAF, META, Meta};
use std::io::{self, Read, Write};

const PAGE_BYTES: usize = 4096;
/// The size at which a leaf ends. It spans several pages, so that the padding of the last one wastes little.
const LEAF_BYTES: usize = 4 * PAGE_BYTES;
/// The children of a full branch. With etcd's keys, it fits into one page.
const BRANCH_CHILDREN: usize = 100;

/// The facts that the first pages state about the last ones. A trial run into a sink finds them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    pub const fn bytes(self) -> u64 {
        self.pages.saturating_mul(PAGE_BYTES as u64)
    }
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);
/// The first key of a page, and its id.
type Child = (Vec<u8>, u64);

pub struct Writer<'a> {
    output: &'a mut dyn Write,
    next_page: u64,
    buckets: Vec<Pair>,
}

impl<'a> Writer<'a> {
    pub fn start(output: &'a mut dyn Write, Layout { root, pages }: Layout) -> io::Result<Self> {
        let mut writer = Self { output, next_page: 0, buckets: Vec::new() };
        for transaction in 0..FREE_LIST_PAGE {
            writer.page(META, 0, &[&Meta { page_bytes: PAGE_BYTES as u32, root, pages, transaction }.encode()])?;
        }
        writer.page(FREE_LIST, 0, &[])?;
        Ok(writer)
    }

    /// Writes a bucket, whose keys must ascend.
    pub fn bucket(&mut self, name: &str, pairs: impl IntoIterator<Item = io::Result<Pair>>) -> io::Result<()> {
        let (mut levels, mut leaf, mut bytes) = (Vec::new(), Vec::new(), HEADER_BYTES);
        for pair in pairs {
            let (key, value) = pair?;
            let size = key.len().saturating_add(value.len()).saturating_add(ELEMENT_BYTES);
            if !leaf.is_empty() && bytes.saturating_add(size) > LEAF_BYTES {
                let child = self.leaf(0, &std::mem::take(&mut leaf))?;
                self.add_child(&mut levels, 0, child)?;
                bytes = HEADER_BYTES;
            }
            bytes = bytes.saturating_add(size);
            leaf.push((key, value));
        }
        let mut last = self.leaf(0, &leaf)?;
        for mut children in levels {
            children.push(last);
            last = self.branch(&children)?;
        }
        self.buckets.push((name.into(), [last.1, 0].map(u64::to_le_bytes).concat()));
        Ok(())
    }

    /// Writes the list of buckets.
    pub fn finish(mut self) -> io::Result<Layout> {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.sort();
        let (_, root) = self.leaf(BUCKET, &buckets)?;
        Ok(Layout { root, pages: self.next_page })
    }

    /// A level always keeps a child, because bbolt cannot delete from a branch that has only the last one.
    fn add_child(&mut self, levels: &mut Vec<Vec<Child>>, level: usize, child: Child) -> io::Result<()> {
        let Some(children) = levels.get_mut(level) else {
            levels.push(vec![child]);
            return Ok(());
        };
        if children.len() < BRANCH_CHILDREN {
            children.push(child);
            return Ok(());
        }
        let full = self.branch(&std::mem::replace(children, vec![child]))?;
        self.add_child(levels, level.saturating_add(1), full)
    }

    fn leaf(&mut self, flags: u32, pairs: &[Pair]) -> io::Result<Child> {
        let lengths = pairs.iter().map(|(key, value)| key.len().saturating_add(value.len()));
        let mut elements = Vec::with_capacity(pairs.len().saturating_mul(ELEMENT_BYTES));
        for ((key, value), offset) in pairs.iter().zip(offsets(lengths)) {
            let fields = [flags, offset, key.len() as u32, value.len() as u32].map(u32::to_le_bytes);
            elements.extend_from_slice(fields.as_flattened());
        }
        let parts: Vec<&[u8]> =
            [&elements].into_iter().chain(pairs.iter().flat_map(|(key, value)| [key, value])).map(Vec::as_slice).collect();
        Ok((pairs.first().map(|(key, _)| key.clone()).unwrap_or_default(), self.page(LEAF, pairs.len(), &parts)?))
    }

    fn branch(&mut self, children: &[Child]) -> io::Result<Child> {
        let element = |((key, page), offset): (&Child, u32)| {
            [&offset.to_le_bytes()[..], &(key.len() as u32).to_le_bytes(), &page.to_le_bytes()].concat()
        };
        let elements: Vec<u8> = children.iter().zip(offsets(children.iter().map(|(key, _)| key.len()))).flat_map(element).collect();
        let parts: Vec<&[u8]> = [&elements].into_iter().chain(children.iter().map(|(key, _)| key)).map(Vec::as_slice).collect();
        Ok((children.first().map(|(key, _)| key.clone()).unwrap_or_default(), self.page(BRANCH, children.len(), &parts)?))
    }

    /// Writes a page, and returns its id.
    fn page(&mut self, kind: u16, elements: usize, parts: &[&[u8]]) -> io::Result<u64> {
        let bytes = parts.iter().map(|part| part.len()).fold(HEADER_BYTES, usize::saturating_add);
        let (id, pages) = (self.next_page, bytes.div_ceil(PAGE_BYTES));
        let further_pages = pages.saturating_sub(1) as u32;
        let header = [&id.to_le_bytes()[..], &kind.to_le_bytes(), &(elements as u16).to_le_bytes(), &further_pages.to_le_bytes()];
        header.iter().chain(parts).try_for_each(|part| self.output.write_all(part))?;
        let padding = pages.saturating_mul(PAGE_BYTES).saturating_sub(bytes);
        io::copy(&mut io::repeat(0).take(padding as u64), self.output)?;
        self.next_page = id.saturating_add(pages as u64);
        Ok(id)
    }
}

/// The distance from each element of a page to its data, given the lengths of the data.
fn offsets(lengths: impl ExactSizeIterator<Item = usize>) -> impl Iterator<Item = u32> {
    let first = lengths.len().saturating_mul(ELEMENT_BYTES);
    lengths
        .scan(first, |next, length| Some(std::mem::replace(next, next.saturating_add(length).saturating_sub(ELEMENT_BYTES)) as u32))
}
