//! [`Scan`], which reads more keys than one command may count.

use crate::{Error, Pages, Store};
use pbft_message::Blob;
use pbft_services::kv::{Entry, Interval, KeyRange, Range, RangeEnd, RangeResult, StoreError};

/// The most entries of a page that must be ordered. Reading them takes a small part of a command's limit on work.
const PAGE_ENTRIES: u64 = 4096;

/// A read of any number of keys, in ascending order. Unlike [`Pages`], it never counts the whole range.
pub struct Scan {
    store: Store,
    /// All keys of the scan, unless it leaves the values as they are stored.
    opened: Option<KeyRange>,
    /// The keys that are still to be read.
    rest: Option<Interval>,
    revision: u64,
    /// The read that continues with those keys.
    pages: Option<Pages>,
    /// The limit of each read, or 0.
    limit: u64,
}

impl Store {
    /// Scans `keys` at `revision`. With 0, each entry is as it was at some time during the scan, and no compaction can interfere.
    pub fn scan(&self, keys: Interval, revision: u64) -> Scan {
        // Pages that the replicas decline are ordered, so a long scan can exceed the client's rate of work.
        let store = self.patient().as_stored();
        let opened = (!self.is_as_stored).then(|| keys.clone().into_range());
        Scan { store, opened, rest: Some(keys), revision, pages: None, limit: 0 }
    }
}

impl Scan {
    /// The next entries, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let Some(rest) = self.rest.clone().filter(|rest| !rest.is_empty()) else { return Ok(None) };
        let mut page = loop {
            let read = match self.pages.take() {
                Some(pages) => self.continue_with(pages).await,
                None => self.begin(rest.clone()).await,
            };
            match read {
                Err(Error::Store(StoreError::Compacted { .. })) if self.revision == 0 => {}
                Err(Error::Store(StoreError::TooLarge { .. })) if self.limit == 0 => self.limit = PAGE_ENTRIES,
                read => break read?,
            }
        };
        if let Some(keys) = &self.opened {
            // After a failure, the next call must read this page again.
            let pages = self.pages.take();
            self.store.open_entries(keys, &mut page.entries).await?;
            self.pages = pages;
        }
        let last = page.entries.last().filter(|_| page.more);
        self.rest = last.map(|last| Interval { start: [&*last.key, &[0]].concat().into(), end: rest.end });
        Ok(Some(page.entries))
    }

    async fn continue_with(&mut self, mut pages: Pages) -> Result<RangeResult, Error> {
        let page = pages.next().await?.unwrap_or_default();
        self.pages = page.is_partial.then_some(pages);
        Ok(page)
    }

    async fn begin(&mut self, Interval { start, end }: Interval) -> Result<RangeResult, Error> {
        // Only a read that skips an entry is spared the counting. A second one, of the short range before it, finds that entry.
        let mut pages = self.store.pages(Range { offset: 1, limit: self.limit, ..self.range(start.clone(), end.clone()) });
        let page = pages.next().await?.unwrap_or_default();
        let gap_end = page.entries.first().map_or(end, |first| Some(first.key.clone()));
        let gap = self.read(self.range(start, gap_end)).await?;
        if gap.more {
            return Ok(gap);
        }
        self.pages = page.is_partial.then_some(pages);
        Ok(RangeResult { entries: [gap.entries, page.entries].into_iter().flatten().collect(), ..page })
    }

    fn range(&self, start: Blob, end: Option<Blob>) -> Range {
        Range { revision: self.revision, ..Range::new(KeyRange { start, end: end.map_or(RangeEnd::Last, RangeEnd::Before) }) }
    }

    async fn read(&self, range: Range) -> Result<RangeResult, Error> {
        self.store.pages(range).next().await.map(Option::unwrap_or_default)
    }
}
