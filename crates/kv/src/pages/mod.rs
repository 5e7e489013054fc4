//! [`Pages`], which reads a range of any size, in any order (R34).

mod ahead;
mod key_order;
mod pinned;
mod sorted;
mod sorter;

use crate::{Error, Store};
use key_order::KeyOrder;
use pbft_services::kv::{Range, RangeEnd, RangeResult, Sort, SortField};
use pinned::page_of;
use sorted::Sorted;

/// A read of a range in pages of at most `max_result_bytes`.
pub struct Pages {
    store: Store,
    next: Option<Range>,
    /// The store's revision and the count, as the first page reported them.
    first: Option<(u64, u64)>,
    source: Source,
}

enum Source {
    /// Each page is the result of a command.
    Commands,
    KeyOrder(Box<KeyOrder>),
    Sorted(Box<Sorted>),
}

impl Store {
    /// Reads a range page by page, all at one revision. Without receipts, it may have any size, and does not count towards the
    /// client's rate of work (R34). A large range in another order than ascending by key is sorted in a temporary file.
    pub fn pages(&self, mut range: Range) -> Pages {
        let source = match range.sort {
            _ if range.keys.end == RangeEnd::Start || self.keeps_receipts() => Source::Commands,
            Some(sort) if !range.count_only && sort != (Sort { field: SortField::Key, descending: false }) => {
                Source::Sorted(Box::new(Sorted::new(sort)))
            }
            _ => {
                range.sort = None;
                Source::KeyOrder(Box::new(KeyOrder::reading_ahead()))
            }
        };
        Pages { store: self.clone(), next: Some(range), first: None, source }
    }
}

impl Pages {
    /// Keeps a read in key order from fetching pages before they are asked for, so that it holds no memory between calls.
    #[doc(hidden)]
    pub fn stop_reading_ahead(&mut self) {
        if let Source::KeyOrder(source) = &mut self.source {
            source.ahead = None;
        }
    }

    /// The next page, or `None` after the last. Each has the revision and count of the first. If that revision is compacted in
    /// between, the read fails with [`Compacted`](pbft_services::kv::StoreError::Compacted).
    pub async fn next(&mut self) -> Result<Option<RangeResult>, Error> {
        let Some(range) = self.next.clone() else { return Ok(None) };
        // The boxes keep the future of a simple get small.
        let page = match &mut self.source {
            Source::Commands => page_of(self.store.execute(&range.clone().into()).await?)?,
            Source::KeyOrder(source) => Box::pin(source.read(&self.store, &range)).await?,
            Source::Sorted(source) => Box::pin(source.read(&self.store, &range)).await?,
        };
        Ok(Some(self.advance(range, page)))
    }

    /// Reads the first page, unless this client must sort the range, which takes memory and a temporary file. In that case
    /// [`next`](Self::next) does so.
    #[doc(hidden)]
    pub async fn first_unless_sorting(&mut self) -> Result<Option<RangeResult>, Error> {
        let (Source::Sorted(source), Some(range)) = (&mut self.source, &self.next) else { return self.next().await };
        let range = range.clone();
        let page = Box::pin(source.begin(&self.store, &range)).await?;
        Ok(page.map(|page| self.advance(range, page)))
    }

    fn advance(&mut self, range: Range, page: RangeResult) -> RangeResult {
        let (revision, count) = *self.first.get_or_insert((page.revision, page.count));
        self.next = page.is_partial.then(|| range.after(&page));
        RangeResult { revision, count, ..page }
    }
}
