//! [`Watch`], the events of a range of keys.

use crate::{Error, Feed, Store};
use pbft_services::kv::{KeyRange, Revision};
use std::collections::VecDeque;

/// The changes of a range of keys, each once and in order. It filters a [`Feed`], so it receives the events of all keys: to watch
/// many ranges, share one feed.
pub struct Watch {
    feed: Feed,
    keys: KeyRange,
    ready: VecDeque<Revision>,
}

impl Watch {
    /// Watches `keys` from `revision` on. To continue a read without a gap, pass the read's revision plus one.
    pub fn new(store: &Store, keys: KeyRange, revision: u64) -> Self {
        Self { feed: store.feed(revision), keys, ready: VecDeque::new() }
    }

    /// The revision at which a new watch would continue this one.
    pub fn position(&self) -> u64 {
        self.ready.front().map_or_else(|| self.feed.position(), |next| next.revision)
    }

    /// Waits, through outages too, for the next revision that changes the range, and returns its events in the range. Cancelling
    /// the call loses nothing.
    ///
    /// Fails with [`Compacted`](pbft_services::kv::StoreError::Compacted) if the history does not reach back to the position.
    pub async fn next(&mut self) -> Result<Revision, Error> {
        loop {
            if let Some(revision) = self.ready.pop_front() {
                return Ok(revision);
            }
            for mut revision in self.feed.next().await? {
                revision.events.retain(|event| self.keys.contains(&event.key));
                if let Some(last) = revision.events.last_mut() {
                    last.ends_revision = true;
                    self.ready.push_back(revision);
                }
            }
        }
    }
}
