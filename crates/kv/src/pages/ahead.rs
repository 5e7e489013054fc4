//! Fetches several pages of a range at once, so that a distant reader does not wait a round trip for each.

use crate::Store;
use pbft_message::{Blob, codec};
use pbft_services::kv::{FetchQuestion, Outline, Range, RangeResult};
use std::collections::VecDeque;
use tokio_util::task::AbortOnDropHandle;

const MAX_PAGES: usize = 8;

/// The pages of one outline. Each is listed with the number of entries before it.
#[derive(Default)]
pub(super) struct ReadAhead {
    planned: VecDeque<(u64, Range)>,
    started: VecDeque<(u64, AbortOnDropHandle<Option<Blob>>)>,
    /// The number of entries that have been returned.
    passed: u64,
}

impl ReadAhead {
    /// The first page of `range`, which must follow the page of the last call. Returns `None` if the replicas decline.
    pub async fn read(&mut self, store: &Store, range: &Range) -> Option<RangeResult> {
        if self.started.is_empty() {
            let first = start(store, range.clone());
            let question = FetchQuestion::Outline(store.login().cloned(), range.clone());
            let outline: Outline = codec::decode(&store.client().fetch_ahead(question.encode()).await?).ok()?;
            *self = Self { planned: outline.reads(range).into(), started: [(0, first)].into(), passed: 0 };
        }
        while self.started.len() < MAX_PAGES
            && let Some((before, read)) = self.planned.pop_front()
        {
            self.started.push_back((before, start(store, read)));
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

fn start(store: &Store, range: Range) -> AbortOnDropHandle<Option<Blob>> {
    let question = FetchQuestion::Part(store.login().cloned(), range).encode();
    let client = store.client().clone();
    AbortOnDropHandle::new(tokio::spawn(async move { client.fetch_ahead(question).await }))
}
