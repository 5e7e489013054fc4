//! An external merge sort of entries: it writes sorted runs to a temporary file, and merges them page by page.

use pbft_message::{Blob, codec};
use pbft_services::kv::{Entry, Range, RangeResult, Rank, Sort};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};

/// The memory of the entries that are sorted at once.
const RUN_BYTES: usize = if cfg!(test) { 4 << 10 } else { 32 << 20 };
/// The merge holds one block of each run.
const BLOCK_BYTES: usize = if cfg!(test) { 1 << 10 } else { 128 << 10 };
const MAX_PAGE_BYTES: usize = 1536 << 10;
/// The memory that an entry and its rank take besides the key and the value.
const ENTRY_OVERHEAD: usize = 256;

/// Collects the entries of a range.
pub(super) struct Sorter {
    unsorted: Vec<Entry>,
    unsorted_bytes: usize,
    merge: Merge,
}

/// Gives the entries in order.
pub(super) struct Merge {
    sort: Sort,
    keys_only: bool,
    offset: usize,
    /// The number of entries that the limit still allows.
    remaining: usize,
    page_bytes: usize,
    file: Option<File>,
    /// The runs by the ranks of their first entries.
    runs: BTreeMap<Rank, Run>,
}

/// Sorted entries. The first are in memory, and the rest in the file.
struct Run {
    loaded: VecDeque<Entry>,
    stored: VecDeque<Block>,
}

struct Block {
    position: u64,
    length: usize,
}

fn size(entry: &Entry) -> usize {
    entry.key.len().saturating_add(entry.value.len()).saturating_add(ENTRY_OVERHEAD)
}

impl Sorter {
    pub fn new(range: &Range, sort: Sort, max_page_bytes: usize) -> Self {
        let merge = Merge {
            sort,
            keys_only: range.keys_only,
            offset: usize::try_from(range.offset).unwrap_or(usize::MAX),
            remaining: usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX),
            page_bytes: max_page_bytes.min(MAX_PAGE_BYTES),
            file: None,
            runs: BTreeMap::new(),
        };
        Self { unsorted: Vec::new(), unsorted_bytes: 0, merge }
    }

    pub fn with(mut self, entries: Vec<Entry>) -> io::Result<Self> {
        self.unsorted_bytes = self.unsorted_bytes.saturating_add(entries.iter().map(size).sum());
        self.unsorted.extend(entries);
        // One entry beyond the limit shows that there are more.
        let needed = self.merge.offset.saturating_add(self.merge.remaining).saturating_add(1);
        if self.unsorted.len() / 2 > needed {
            self.unsorted = self.take_sorted();
            self.unsorted.truncate(needed);
            self.unsorted_bytes = self.unsorted.iter().map(size).sum();
        }
        if self.unsorted_bytes > RUN_BYTES {
            let run = self.take_sorted();
            self.merge.store(&run)?;
        }
        Ok(self)
    }

    pub fn finish(mut self) -> io::Result<Merge> {
        let loaded = self.take_sorted().into();
        self.merge.insert(Run { loaded, stored: VecDeque::new() })?;
        let mut skipped = 0..self.merge.offset;
        while skipped.next().is_some() && self.merge.pop()?.is_some() {}
        Ok(self.merge)
    }

    fn take_sorted(&mut self) -> Vec<Entry> {
        self.unsorted.sort_by_cached_key(|entry| Rank::of(entry, self.merge.sort));
        self.unsorted_bytes = 0;
        std::mem::take(&mut self.unsorted)
    }
}

impl Merge {
    /// The next entries, without a revision and a count.
    pub fn next_page(&mut self) -> io::Result<RangeResult> {
        let mut page = RangeResult::default();
        let mut bytes = 0_usize;
        while let Some(next) = self.runs.values().next().and_then(|run| run.loaded.front()) {
            bytes = bytes.saturating_add(codec::encoded_size(next));
            if self.remaining == 0 || (bytes > self.page_bytes && !page.entries.is_empty()) {
                return Ok(RangeResult { more: true, is_partial: self.remaining > 0, ..page });
            }
            self.remaining = self.remaining.saturating_sub(1);
            page.entries.extend(self.pop()?);
        }
        Ok(page)
    }

    fn pop(&mut self) -> io::Result<Option<Entry>> {
        let Some((_, mut run)) = self.runs.pop_first() else { return Ok(None) };
        let entry = run.loaded.pop_front();
        self.insert(run)?;
        Ok(entry.map(|entry| if self.keys_only { Entry { value: Blob::default(), ..entry } } else { entry }))
    }

    fn insert(&mut self, mut run: Run) -> io::Result<()> {
        if run.loaded.is_empty()
            && let Some((block, file)) = run.stored.pop_front().zip(self.file.as_mut())
        {
            let mut bytes = vec![0; block.length];
            file.seek(SeekFrom::Start(block.position))?;
            file.read_exact(&mut bytes)?;
            run.loaded = codec::decode(&bytes).map_err(io::Error::other)?;
        }
        if let Some(first) = run.loaded.front() {
            self.runs.insert(Rank::of(first, self.sort), run);
        }
        Ok(())
    }

    fn store(&mut self, mut sorted: &[Entry]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        let mut stored = VecDeque::new();
        while !sorted.is_empty() {
            let (block, rest) = sorted.split_at(entries_in_block(sorted));
            let bytes = codec::encode(&block);
            stored.push_back(Block { position: file.seek(SeekFrom::End(0))?, length: bytes.len() });
            file.write_all(&bytes)?;
            sorted = rest;
        }
        self.insert(Run { loaded: VecDeque::new(), stored })
    }
}

fn entries_in_block(entries: &[Entry]) -> usize {
    let mut bytes = 0_usize;
    let fits = |entry: &&Entry| {
        bytes = bytes.saturating_add(size(entry));
        bytes <= BLOCK_BYTES
    };
    entries.iter().take_while(fits).count().max(1)
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use pbft_services::kv::{KeyRange, SortField};
    use std::cmp::Reverse;

    fn entry(number: u64) -> Entry {
        let value = vec![0; number as usize * 37 % 1200].into();
        Entry {
            key: number.to_be_bytes().to_vec().into(),
            value,
            create_revision: 2,
            mod_revision: 2,
            version: number * 7 % 31,
            lease: 0,
        }
    }

    #[test]
    fn r34_runs_on_disk_merge_into_the_stable_order_with_any_offset_and_limit() {
        let entries: Vec<Entry> = (0..300).map(entry).collect();
        let mut expected = entries.clone();
        expected.sort_by_key(|entry| Reverse(entry.version));
        for (offset, limit, wanted) in [(0, 0, 0..300), (0, 1, 0..1), (40, 100, 40..140), (200, 100, 200..300), (999, 0, 300..300)]
        {
            let range = Range { offset, limit, ..Range::new(KeyRange::prefix("")) };
            let mut sorter = Sorter::new(&range, Sort { field: SortField::Version, descending: true }, 2000);
            for page in entries.chunks(7) {
                sorter = sorter.with(page.to_vec()).unwrap();
                assert!(sorter.unsorted_bytes <= RUN_BYTES);
            }
            let mut merge = sorter.finish().unwrap();
            assert_eq!(merge.file.is_some(), limit != 1);
            let mut all = merge.next_page().unwrap();
            while all.is_partial {
                let page = merge.next_page().unwrap();
                all = RangeResult { entries: [all.entries, page.entries].concat(), ..page };
            }
            assert_eq!((all.more, &*all.entries), (wanted.end < 300, &expected[wanted]));
        }
    }
}
