//! [`Pages`], which reads a range of any size, in any order (R34).

mod ahead;
mod key_order;
mod pinned;
mod sorted;
mod sorter;

use crate::sealing::sorts_by_value;
use crate::{Error, Store};
use key_order::KeyOrder;
use pbft_services::kv::{KeyRange, Range, RangeEnd, RangeResult, SecretId, Sort, SortField};
use pinned::page_of;
use sorted::Sorted;

/// A read of a range in pages of at most `max_result_bytes`.
pub struct Pages {
    /// The sources read the values as they are stored, and each page is opened last.
    store: Store,
    /// All keys of the read, unless it leaves the values as they are stored.
    opened: Option<KeyRange>,
    /// A page whose opening has failed or was cancelled. The source has moved past it.
    unopened: Option<RangeResult>,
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
        let opened = (!self.is_as_stored).then(|| range.keys.clone());
        Pages { store: self.as_stored(), opened, unopened: None, next: Some(range), first: None, source }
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

    /// Sets the memory beyond which a sort uses a temporary file.
    #[doc(hidden)]
    pub fn limit_sort_memory(&mut self, bytes: usize) {
        if let Source::Sorted(source) = &mut self.source {
            source.run_bytes = bytes;
        }
    }

    /// The next page, or `None` after the last. Each has the revision and count of the first. If that revision is compacted in
    /// between, the read fails with [`Compacted`](pbft_services::kv::StoreError::Compacted).
    pub async fn next(&mut self) -> Result<Option<RangeResult>, Error> {
        let Some(range) = self.next.clone() else { return Ok(None) };
        self.check_order(&range).await?;
        // The boxes keep the future of a simple get small.
        let page = match &mut self.source {
            _ if let Some(page) = self.unopened.take() => page,
            Source::Commands => page_of(self.store.execute(&range.clone().into()).await?)?,
            Source::KeyOrder(source) => Box::pin(source.read(&self.store, &range)).await?,
            Source::Sorted(source) => Box::pin(source.read(&self.store, &range)).await?,
        };
        self.advance(range, page).await.map(Some)
    }

    /// Reads the first page, unless this client must sort the range, which takes memory and a temporary file. In that case
    /// [`next`](Self::next) does so.
    #[doc(hidden)]
    pub async fn first_unless_sorting(&mut self) -> Result<Option<RangeResult>, Error> {
        let Some(range) = self.next.clone() else { return Ok(None) };
        self.check_order(&range).await?;
        let Source::Sorted(source) = &mut self.source else { return self.next().await };
        let Some(page) = Box::pin(source.begin(&self.store, &range)).await? else { return Ok(None) };
        self.advance(range, page).await.map(Some)
    }

    async fn check_order(&self, range: &Range) -> Result<(), Error> {
        if self.first.is_none() && sorts_by_value(range) { self.store.check_comparable(&range.keys).await } else { Ok(()) }
    }

    async fn advance(&mut self, range: Range, mut page: RangeResult) -> Result<RangeResult, Error> {
        if let Some(keys) = &self.opened
            && page.entries.iter().any(|entry| SecretId::of_value(&entry.value).is_some())
        {
            self.unopened = Some(page.clone());
            self.store.open_entries(keys, &mut page.entries).await?;
            self.unopened = None;
        }
        let (revision, count) = *self.first.get_or_insert((page.revision, page.count));
        self.next = page.is_partial.then(|| range.after(&page));
        Ok(RangeResult { revision, count, ..page })
    }
}
