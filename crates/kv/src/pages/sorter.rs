//! Sorts the entries of a range, applies its offset and limit, and cuts the result into pages.

use crate::external_sort::{ExternalSort, SortedItems};
use pbft_message::{Blob, codec};
use pbft_services::kv::{Entry, Range, RangeResult, Rank, Sort};
use std::io;

/// The memory of the entries that are sorted at once, unless the reader sets it.
pub(super) const RUN_BYTES: usize = if cfg!(test) { 4 << 10 } else { 32 << 20 };
const MAX_PAGE_BYTES: usize = 1536 << 10;

/// Collects the entries of a range.
pub(super) struct Sorter {
    entries: ExternalSort<Rank, Entry>,
    sort: Sort,
    keys_only: bool,
    offset: usize,
    limit: usize,
    page_bytes: usize,
}

/// Gives the entries in order.
pub(super) struct Merge {
    next: Option<Entry>,
    rest: SortedItems<Entry>,
    keys_only: bool,
    /// The number of entries that the limit still allows.
    remaining: usize,
    page_bytes: usize,
}

impl Sorter {
    pub fn new(range: &Range, sort: Sort, max_page_bytes: usize, run_bytes: usize) -> Self {
        Self {
            entries: ExternalSort::new(run_bytes),
            sort,
            keys_only: range.keys_only,
            offset: usize::try_from(range.offset).unwrap_or(usize::MAX),
            limit: usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX),
            page_bytes: max_page_bytes.min(MAX_PAGE_BYTES),
        }
    }

    pub fn with(mut self, entries: Vec<Entry>) -> io::Result<Self> {
        for entry in entries {
            self.entries.push(Rank::of(&entry, self.sort), entry)?;
            // One entry beyond the limit shows that there are more.
            self.entries.need_only(self.offset.saturating_add(self.limit).saturating_add(1));
        }
        Ok(self)
    }

    pub fn finish(mut self) -> io::Result<Merge> {
        let mut rest = self.entries.sorted()?;
        for skipped in rest.by_ref().take(self.offset) {
            skipped?;
        }
        let next = rest.next().transpose()?;
        Ok(Merge { next, rest, keys_only: self.keys_only, remaining: self.limit, page_bytes: self.page_bytes })
    }
}

impl Merge {
    /// The next entries, without a revision and a count.
    pub fn next_page(&mut self) -> io::Result<RangeResult> {
        let mut page = RangeResult::default();
        let mut bytes = 0_usize;
        while let Some(entry) = self.next.take() {
            bytes = bytes.saturating_add(codec::encoded_size(&entry));
            if self.remaining == 0 || (bytes > self.page_bytes && !page.entries.is_empty()) {
                self.next = Some(entry);
                return Ok(RangeResult { more: true, is_partial: self.remaining > 0, ..page });
            }
            self.remaining = self.remaining.saturating_sub(1);
            page.entries.push(if self.keys_only { Entry { value: Blob::default(), ..entry } } else { entry });
            self.next = self.rest.next().transpose()?;
        }
        Ok(page)
    }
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
            let mut sorter = Sorter::new(&range, Sort { field: SortField::Version, descending: true }, 2000, RUN_BYTES);
            for page in entries.chunks(7) {
                sorter = sorter.with(page.to_vec()).unwrap();
            }
            let mut merge = sorter.finish().unwrap();
            let mut all = merge.next_page().unwrap();
            while all.is_partial {
                let page = merge.next_page().unwrap();
                all = RangeResult { entries: [all.entries, page.entries].concat(), ..page };
            }
            assert_eq!((all.more, &*all.entries), (wanted.end < 300, &expected[wanted]));
        }
    }
}
