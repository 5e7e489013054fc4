//! Fetches several pages of a range at once, so that a distant reader does not wait a round trip for each.

use crate::Store;
use pbft_message::{Blob, codec};
use pbft_services::kv::{FetchQuestion, Login, Outline, Range, RangeResult};
use std::collections::VecDeque;
use tokio_util::task::AbortOnDropHandle;

const MAX_PAGES: usize = 12;

type Fetching = AbortOnDropHandle<Option<Blob>>;

/// The outline of a range, which is fetched at the same time as its first page.
pub(super) struct PendingOutline {
    range: Range,
    fetching: Fetching,
}

impl PendingOutline {
    pub fn start(store: &Store, range: Range) -> Self {
        Self { fetching: start(store, FetchQuestion::Outline, range.clone()), range }
    }
}

/// The pages of one outline. Each is listed with the number of entries before it.
#[derive(Default)]
pub(super) struct ReadAhead {
    outline: Option<PendingOutline>,
    planned: VecDeque<(u64, Range)>,
    started: VecDeque<(u64, Fetching)>,
    /// The number of entries that have been returned.
    passed: u64,
}

impl ReadAhead {
    /// Continues after the first page of the outlined range.
    pub fn follow(&mut self, outline: PendingOutline, first: &RangeResult) {
        *self = Self { outline: Some(outline), passed: first.entries.len() as u64, ..Self::default() };
    }

    /// The first page of `range`, which must follow the page of the last call. Returns `None` if the replicas decline.
    pub async fn read(&mut self, store: &Store, range: &Range) -> Option<RangeResult> {
        if self.started.is_empty() && self.outline.is_none() {
            self.started.push_back((0, start(store, FetchQuestion::Part, range.clone())));
            self.outline = Some(PendingOutline::start(store, range.clone()));
            self.passed = 0;
        }
        if let Some(pending) = &mut self.outline {
            let fetched = (&mut pending.fetching).await;
            let outlined = self.outline.take()?.range;
            let outline: Outline = codec::decode(&fetched.ok()??).ok()?;
            self.planned = outline.reads(&outlined).into();
        }
        while self.started.len() < MAX_PAGES
            && let Some((before, read)) = self.planned.pop_front()
        {
            self.started.push_back((before, start(store, FetchQuestion::Part, read)));
        }
        let (before, fetch) = self.started.front_mut()?;
        // A new epoch may have changed the size of pages since the outline.
        if *before != self.passed {
            return None;
        }
        let fetched = fetch.await;
        self.started.pop_front();
        let page: RangeResult = codec::decode(&fetched.ok()??).ok()?;
        self.passed = self.passed.saturating_add(page.entries.len() as u64);
        Some(page)
    }
}

fn start(store: &Store, question: fn(Option<Login>, Range) -> FetchQuestion, range: Range) -> Fetching {
    let question = question(store.login().cloned(), range).encode();
    let client = store.client().clone();
    AbortOnDropHandle::new(tokio::spawn(async move { client.fetch_ahead(question).await }))
}
