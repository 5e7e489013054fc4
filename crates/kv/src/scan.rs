//! [`Scan`], which reads more keys than one command may count.

use crate::{Error, Store};
use pbft_message::Blob;
use pbft_services::kv::{Entry, Interval, KeyRange, Range, RangeEnd, RangeResult};

/// The most entries of a page. Reading them takes a small part of a command's limit on work.
const PAGE_ENTRIES: u64 = 4096;

/// A read of any number of keys, in ascending order. Unlike [`Pages`](crate::Pages), it never counts the whole range.
pub struct Scan {
    store: Store,
    /// The keys that are still to be read.
    rest: Option<Interval>,
    revision: u64,
}

impl Store {
    /// Scans `keys` at `revision`. With 0, each entry is as it was at some time during the scan, and no compaction can interfere.
    pub fn scan(&self, keys: Interval, revision: u64) -> Scan {
        // Replicas of earlier releases order the pages, so a long scan exceeds the client's rate of work.
        Scan { store: self.patient(), rest: Some(keys), revision }
    }
}

impl Scan {
    /// The next entries, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let Some(Interval { start, end }) = self.rest.clone().filter(|rest| !rest.is_empty()) else { return Ok(None) };
        // Only a read that skips an entry is spared the counting. A second one, of the short range before it, finds that entry.
        let page = self.read(Range { offset: 1, limit: PAGE_ENTRIES, ..self.range(start.clone(), end.clone()) }).await?;
        let gap_end = page.entries.first().map_or_else(|| end.clone(), |first| Some(first.key.clone()));
        let gap = self.read(self.range(start, gap_end)).await?;
        let has_more = gap.more || page.more;
        let entries = if gap.more { gap.entries } else { [gap.entries, page.entries].into_iter().flatten().collect() };
        self.rest = entries.last().filter(|_| has_more).map(|last| Interval { start: [&*last.key, &[0]].concat().into(), end });
        Ok(Some(entries))
    }

    fn range(&self, start: Blob, end: Option<Blob>) -> Range {
        Range { revision: self.revision, ..Range::new(KeyRange { start, end: end.map_or(RangeEnd::Last, RangeEnd::Before) }) }
    }

    async fn read(&self, range: Range) -> Result<RangeResult, Error> {
        self.store.pages(range).next().await.map(Option::unwrap_or_default)
    }
}
