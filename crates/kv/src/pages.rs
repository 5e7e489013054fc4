//! [`Pages`], which reads a range of any size.

use crate::{Error, Store};
use pbft_message::codec;
use pbft_services::kv::{ActionResult, Command, PageQuestion, Range, RangeEnd, RangeResult, Response, ResponseBody, StoreError};
use tokio::time::sleep;

/// The number of declined fetches after which a page is ordered. Frequent compaction could otherwise starve a read.
const FETCH_ATTEMPTS: usize = 2;
/// At a past revision, a limit above this marks a later page of a list, which seldom fits into a single round trip.
const SMALL_LIMIT: u64 = 64;

/// A read of a range in pages of at most `max_result_bytes`.
pub struct Pages {
    store: Store,
    next: Option<Range>,
    /// The store's revision and the count, as the first page reported them.
    first: Option<(u64, u64)>,
}

impl Store {
    /// Reads a range page by page, all at one revision. In ascending order of keys and without receipts, it may have any size, and
    /// does not count towards the client's rate of work (R34).
    pub fn pages(&self, range: Range) -> Pages {
        Pages { store: self.clone(), next: Some(range), first: None }
    }
}

impl Pages {
    /// The next page, or `None` after the last. Each has the revision and count of the first. If that revision is compacted in
    /// between, the read fails with [`StoreError::Compacted`].
    pub async fn next(&mut self) -> Result<Option<RangeResult>, Error> {
        let Some(range) = self.next.clone() else { return Ok(None) };
        let command = Command::from(range.clone());
        let page = if range.sort.is_some() || range.keys.end == RangeEnd::Start || self.store.keeps_receipts() {
            page_of(self.store.execute(&command).await?)?
        } else {
            // The box keeps the future of a simple get small.
            Box::pin(self.read_in_key_order(&range, &command)).await?
        };
        let (revision, count) = *self.first.get_or_insert((page.revision, page.count));
        self.next = page.is_partial.then(|| range.after(&page));
        Ok(Some(RangeResult { revision, count, ..page }))
    }

    async fn read_in_key_order(&self, range: &Range, command: &Command) -> Result<RangeResult, Error> {
        let continues_list = range.offset > 0 || (range.revision > 0 && range.limit > SMALL_LIMIT);
        if !continues_list && let Some(response) = self.store.read_unordered(command).await {
            return page_of(response?);
        }
        let mut pinned = self.first.map(|(revision, _)| revision);
        let mut at_revision = range.clone();
        for _ in 0..FETCH_ATTEMPTS {
            let current = match pinned.take() {
                Some(revision) => revision,
                None => self.store.execute(&range.pin()).await?.revision,
            };
            at_revision.revision = if range.revision == 0 { current } else { range.revision };
            let page = tokio::select! {
                page = self.fetch(&at_revision) => page,
                error = self.failure_of(range) => return Err(error),
            };
            if let Some(page) = page {
                return Ok(RangeResult { revision: current, ..page });
            }
        }
        let ordered = self.store.order(command).await;
        if matches!(ordered, Err(Error::Store(StoreError::TooLarge { .. }))) {
            // If a compaction has ended the fetch, that is the cause, and it may pass.
            self.store.execute(&at_revision.pin()).await?;
        }
        page_of(ordered?)
    }

    async fn fetch(&self, range: &Range) -> Option<RangeResult> {
        let question = PageQuestion::Range(self.store.login().cloned(), range.clone());
        codec::decode(&self.store.client().fetch(question.encode()).await?).ok()
    }

    /// Waits until the cluster no longer answers. While it does, a slow fetch is only waiting for its turn.
    async fn failure_of(&self, range: &Range) -> Error {
        loop {
            sleep(self.store.client().timeout()).await;
            if let Err(error) = self.store.execute(&range.pin()).await {
                return error;
            }
        }
    }
}

fn page_of(response: Response) -> Result<RangeResult, Error> {
    let ResponseBody::Actions(mut results) = response.body else { return Err(Error::UnexpectedResult) };
    if let Some(ActionResult::Range(page)) = results.pop() { Ok(page) } else { Err(Error::UnexpectedResult) }
}
