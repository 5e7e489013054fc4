//! Reads the pages of a range in ascending order of keys.

use super::ahead::{PendingOutline, ReadAhead};
use super::pinned::{Attempt, attempt, fetch, page_of, revision_of};
use crate::{Error, Store};
use pbft_services::kv::{FetchQuestion, Range, RangeResult, StoreError};

/// The number of declined fetches after which a page is ordered. Frequent compaction could otherwise starve a read.
const FETCH_ATTEMPTS: usize = 2;
/// At a past revision, a limit above this marks a later page of a list, which seldom fits into a single round trip.
const SMALL_LIMIT: u64 = 64;

pub(super) struct KeyOrder {
    /// The store's revision, once it is known.
    pub pinned: Option<u64>,
    pub ahead: Option<ReadAhead>,
    has_begun: bool,
}

impl KeyOrder {
    pub fn reading_ahead() -> Self {
        Self { pinned: None, ahead: Some(ReadAhead::default()), has_begun: false }
    }

    /// The first page of `range`, which must follow the page of the last call.
    pub async fn read(&mut self, store: &Store, range: &Range) -> Result<RangeResult, Error> {
        if self.has_begun {
            if let Some(ahead) = self.ahead.as_mut().filter(|_| !store.client().distance().is_zero())
                && let Some(page) = store.unless_failing(ahead.read(store, range)).await?
            {
                return Ok(page);
            }
            self.ahead = None;
        }
        let page = self.read_one(store, range).await?;
        self.has_begun = true;
        self.pinned = Some(page.revision);
        Ok(page)
    }

    async fn read_one(&mut self, store: &Store, range: &Range) -> Result<RangeResult, Error> {
        let mut pinned = self.pinned.take();
        let continues_list = range.offset > 0 || (range.revision > 0 && range.limit > SMALL_LIMIT);
        if pinned.is_none() && !continues_list {
            match attempt(store, range).await? {
                Attempt::Read(page) => return Ok(page),
                Attempt::Failed { pinned: early } => pinned = early,
            }
        }
        let mut declined_at = None;
        for _ in 0..FETCH_ATTEMPTS {
            let revision = revision_of(store, range, &mut pinned).await?;
            let mut outline = None;
            if self.ahead.is_some() && !range.count_only && range.limit != 1 && !store.client().distance().is_zero() {
                outline = Some(PendingOutline::start(store, Range { revision, ..range.clone() }));
            }
            if let Some(page) = fetch(store, range, &mut pinned, FetchQuestion::Range).await? {
                if let Some((ahead, outline)) = self.ahead.as_mut().zip(outline) {
                    ahead.follow(outline, &page);
                }
                return Ok(page);
            }
            // A new pin gives any error.
            declined_at = pinned.take();
        }
        let ordered = store.order(&range.clone().into()).await;
        if matches!(ordered, Err(Error::Store(StoreError::TooLarge { .. }))) {
            // If a compaction has ended the fetch, that is the cause, and it may pass.
            let revision = if range.revision == 0 { declined_at.unwrap_or(0) } else { range.revision };
            store.execute(&Range { revision, ..range.clone() }.pin()).await?;
        }
        page_of(ordered?)
    }
}
