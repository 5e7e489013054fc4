//! [`Watch`], the events of a range of keys.

use crate::{Error, Feed, Store, Update};
use futures_util::FutureExt;
use pbft_services::kv::{Denial, KeyRange, Revision, Selection, StoreError, Wait};
use std::collections::VecDeque;

/// The changes of a range of keys, each once and in order. The replicas send only the events of these keys.
pub struct Watch {
    store: Store,
    feed: Feed,
    keys: KeyRange,
    ready: VecDeque<Revision>,
    /// Once set, the watch has ended: it could otherwise miss events without noticing.
    denial: Option<Denial>,
}

impl Watch {
    /// Watches `keys` from `revision` on. To continue a read without a gap, pass the read's revision plus one.
    pub fn new(store: &Store, keys: KeyRange, revision: u64) -> Self {
        let mut feed = store.feed(revision);
        feed.select(&Selection::of([(store.watched((&keys).into()), true)]));
        Self { store: store.clone(), feed, keys, ready: VecDeque::new(), denial: None }
    }

    /// Spares the replicas from sending the entries that the events replaced.
    #[doc(hidden)]
    pub fn omit_previous(&mut self) {
        self.feed.select(&Selection::of([(self.store.watched((&self.keys).into()), false)]));
    }

    /// The revision at which a new watch would continue this one.
    pub fn position(&self) -> u64 {
        self.ready.front().map_or_else(|| self.feed.position(), |next| next.revision)
    }

    /// The next revision, if it has arrived and needs no waiting. A failure is left to [`next`](Self::next).
    #[doc(hidden)]
    pub fn next_arrived(&mut self) -> Option<Revision> {
        self.ready.front()?;
        self.next().now_or_never()?.ok()
    }

    /// Waits, through outages too, for the next revision that changes the range, and returns its events in the range. Cancelling
    /// the call loses nothing.
    ///
    /// Fails with [`Compacted`](StoreError::Compacted) if the start is compacted or the range has lost an event, and with
    /// [`Denied`](StoreError::Denied) if the client may not read the whole range, or loses that right. It fails with
    /// [`Error::Seal`] if a new value does not open. A replaced entry that does not open is left out.
    pub async fn next(&mut self) -> Result<Revision, Error> {
        loop {
            if let Some(revision) = self.ready.front_mut() {
                self.store.open_events(&mut revision.events).await?;
            }
            if let Some(revision) = self.ready.pop_front() {
                return Ok(revision);
            }
            if let Some(denial) = self.denial {
                return Err(StoreError::Denied(denial).into());
            }
            match self.feed.step(Wait::ForEvent).await? {
                Update::Rights(rights) => self.denial = rights.check_read(&self.keys).err(),
                Update::Revisions(mut revisions) => {
                    revisions.iter_mut().for_each(|revision| revision.retain(|event| self.keys.contains(&event.key)));
                    self.ready.extend(revisions.into_iter().filter(|revision| !revision.events.is_empty()));
                }
            }
        }
    }
}
