//! Reads the pages of a sorted range. The replicas pick the entries for a short limit, and the client sorts any other range itself.

use super::key_order::KeyOrder;
use super::pinned::{Attempt, attempt, fetch};
use super::sorter::{Merge, RUN_BYTES, Sorter};
use crate::{Error, Store};
use pbft_services::kv::{FetchQuestion, Range, RangeResult, Rank, Sort, SortField, StoreError};
use std::io;
use tokio::task::spawn_blocking;

/// The replicas pass over the whole range for each page that they pick, so they pick only about this many.
const MAX_PICKED_PAGES: u64 = 16;
/// The number of times that a sort of the current revision starts again, if compactions keep overtaking it.
const RESTARTS: usize = 3;

pub(super) struct Sorted {
    sort: Sort,
    pub run_bytes: usize,
    pinned: Option<u64>,
    /// A call that fails or is cancelled leaves none, and the next one sorts the range anew.
    progress: Option<Progress>,
}

enum Progress {
    MustSort,
    PickedThrough(Rank),
    Merging(Merge),
}

impl Sorted {
    pub const fn new(sort: Sort) -> Self {
        Self { sort, run_bytes: RUN_BYTES, pinned: None, progress: None }
    }

    /// The first page of `range`, which must follow the page of the last call.
    pub async fn read(&mut self, store: &Store, range: &Range) -> Result<RangeResult, Error> {
        let picked = match self.progress.take() {
            Some(Progress::Merging(merge)) => return self.merge_page(merge).await,
            Some(Progress::PickedThrough(last)) => self.pick(store, range, Some(last)).await?,
            Some(Progress::MustSort) => None,
            None => self.begin(store, range).await?,
        };
        if let Some(page) = picked {
            return Ok(page);
        }
        for _ in 0..RESTARTS {
            match self.sort_all(store, range).await {
                Err(Error::Store(StoreError::Compacted { .. })) if range.revision == 0 => {}
                result => return result,
            }
        }
        self.sort_all(store, range).await
    }

    /// The first page, if the replicas can sort it.
    pub async fn begin(&mut self, store: &Store, range: &Range) -> Result<Option<RangeResult>, Error> {
        match attempt(store, range).await? {
            Attempt::Read(page) => return Ok(Some(page)),
            Attempt::Failed { pinned } => self.pinned = pinned,
        }
        let picked = if range.limit > 0 && range.offset == 0 { self.pick(store, range, None).await? } else { None };
        if picked.is_none() {
            self.progress = Some(Progress::MustSort);
        }
        Ok(picked)
    }

    async fn pick(&mut self, store: &Store, range: &Range, after: Option<Rank>) -> Result<Option<RangeResult>, Error> {
        let question = |login, range| FetchQuestion::First(login, Range { offset: 0, ..range }, after.clone());
        let Some(page) = fetch(store, range, &mut self.pinned, question).await? else { return Ok(None) };
        let is_short = range.limit.min(page.count) <= MAX_PICKED_PAGES.saturating_mul(page.entries.len() as u64);
        // The rank of a value may not fit into a question.
        if is_short && self.sort.field != SortField::Value {
            self.progress = page.entries.last().map(|last| Progress::PickedThrough(Rank::of(last, self.sort)));
        }
        Ok(Some(page))
    }

    /// Reads the whole range in key order, and returns the first sorted page.
    async fn sort_all(&mut self, store: &Store, range: &Range) -> Result<RangeResult, Error> {
        let keys_only = range.keys_only && self.sort.field != SortField::Value;
        let mut rest = Range { sort: None, limit: 0, offset: 0, keys_only, ..range.clone() };
        let mut source = KeyOrder::reading_ahead();
        source.pinned = self.pinned.take();
        let mut page = source.read(store, &rest).await?;
        let revision = page.revision;
        let count = if range.offset == 0 { page.count } else { 0 };

        let max_page_bytes = store.client().chain().head().amended().service.max_result_bytes;
        let mut sorter = Sorter::new(range, self.sort, max_page_bytes, self.run_bytes);
        while page.is_partial {
            rest = rest.after(&page);
            (sorter, page) = tokio::try_join!(in_background(move || sorter.with(page.entries)), source.read(store, &rest))?;
        }
        let merge = in_background(move || sorter.with(page.entries)?.finish()).await?;
        Ok(RangeResult { revision, count, ..self.merge_page(merge).await? })
    }

    async fn merge_page(&mut self, mut merge: Merge) -> Result<RangeResult, Error> {
        let (page, merge) = in_background(move || Ok((merge.next_page()?, merge))).await?;
        self.progress = page.is_partial.then_some(Progress::Merging(merge));
        Ok(page)
    }
}

async fn in_background<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Error> {
    let finished = spawn_blocking(work).await.map_err(io::Error::from);
    finished.flatten().map_err(Error::TemporaryFile)
}
