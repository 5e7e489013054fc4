//! All watchers of a gateway. Only one that is behind has a position, so an idle one costs nothing when the ring grows.

use super::index::{Index, WatcherId};
use pbft_services::kv::{Interval, Revision, RightsVersion};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Notify;
use tonic::Status;

/// The events that a watcher wants.
#[derive(Debug)]
pub struct Interest {
    pub keys: Interval,
    pub wants_previous: bool,
    pub start: u64,
}

/// The reason why a watcher's next events cannot be read.
#[derive(Clone, Debug)]
pub enum Obstacle {
    /// The stream is woken when they have arrived.
    Fetching,
    Compacted {
        oldest: u64,
        /// Whether this holds for every key that was fetched together with its own.
        is_total: bool,
    },
    RightsChanged,
    Failed(Status),
}

pub struct Tracked {
    pub interest: Arc<Interest>,
    /// The revision from which the shared feed carries its events, if it does yet.
    pub followed_from: Option<u64>,
    pub obstacle: Option<Obstacle>,
}

#[derive(Default)]
pub struct StreamState {
    pub watchers: HashMap<i64, Tracked>,
    /// The first revision that each of these watchers has yet to see. The others have seen the whole ring.
    pub behind: BTreeMap<i64, u64>,
    pub rights: RightsVersion,
    pub wake: Arc<Notify>,
    /// Whether to wake the stream at every step of the feed, because it owes its client a progress response.
    pub awaits_progress: bool,
}

#[derive(Default)]
pub struct Registry {
    pub streams: HashMap<u64, StreamState>,
    index: Index,
    /// The watchers whose keys the shared feed does not carry yet.
    unfollowed: BTreeSet<WatcherId>,
}

impl Interest {
    /// Its part of a selection.
    pub fn selected(&self) -> (Interval, bool) {
        (self.keys.clone(), self.wants_previous)
    }
}

impl StreamState {
    /// Notes that a watcher has to look at these revisions.
    fn mark(&mut self, id: i64, span: &Range<u64>) {
        if self.behind.contains_key(&id) {
            return;
        }
        let Some(watcher) = self.watchers.get(&id) else { return };
        let position = span.start.max(watcher.interest.start);
        if position < span.end {
            self.behind.insert(id, position);
            self.wake.notify_one();
        }
    }

    pub fn mark_all(&mut self, span: &Range<u64>) {
        if self.behind.len() < self.watchers.len() {
            for id in Vec::from_iter(self.watchers.keys().copied()) {
                self.mark(id, span);
            }
        }
        self.wake.notify_one();
    }
}

impl Registry {
    /// Adds a watcher to its stream. `end` is that of the ring.
    pub fn insert(&mut self, watcher: WatcherId, tracked: Tracked, end: u64) {
        self.index.insert(watcher, &tracked.interest.keys);
        if tracked.followed_from.is_none() {
            self.unfollowed.insert(watcher);
        }
        let stream = self.streams.entry(watcher.stream).or_default();
        stream.watchers.insert(watcher.id, tracked);
        stream.mark(watcher.id, &(0..end));
    }

    /// Removes a watcher, and its stream with the last one.
    pub fn remove(&mut self, watcher: WatcherId) {
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        let Some(tracked) = stream.watchers.remove(&watcher.id) else { return };
        stream.behind.remove(&watcher.id);
        self.index.remove(watcher, &tracked.interest.keys);
        self.unfollowed.remove(&watcher);
        if stream.watchers.is_empty() {
            self.streams.remove(&watcher.stream);
        }
    }

    pub fn get_mut(&mut self, watcher: WatcherId) -> Option<&mut Tracked> {
        self.streams.get_mut(&watcher.stream)?.watchers.get_mut(&watcher.id)
    }

    pub fn is_watched(&self, key: &[u8]) -> bool {
        self.index.watchers_of(key).next().is_some()
    }

    pub fn interests(&self) -> impl Iterator<Item = &Interest> {
        self.streams.values().flat_map(|stream| stream.watchers.values()).map(|tracked| &*tracked.interest)
    }

    /// Returns the keys of the unfollowed watchers, which the feed must carry from `revision` on.
    pub fn follow_all_from(&mut self, revision: u64) -> Vec<(Interval, bool)> {
        let mut added = Vec::new();
        for watcher in std::mem::take(&mut self.unfollowed) {
            if let Some(tracked) = self.get_mut(watcher) {
                tracked.followed_from = Some(revision);
                added.push(tracked.interest.selected());
            }
        }
        added
    }

    /// Marks the watchers that may have events in a `span`, whose `revisions` the feed has selected under `rights`.
    pub fn mark_concerned(&mut self, span: &Range<u64>, revisions: &[Revision], rights: RightsVersion) {
        for stream in self.streams.values_mut() {
            if stream.rights != rights {
                stream.mark_all(span);
            } else if stream.awaits_progress {
                stream.wake.notify_one();
            }
        }
        let mut mark = |watcher: WatcherId, start: u64| {
            if let Some(stream) = self.streams.get_mut(&watcher.stream) {
                stream.mark(watcher.id, &(start..span.end));
            }
        };
        for watcher in &self.unfollowed {
            mark(*watcher, span.start);
        }
        for event in revisions.iter().flat_map(|revision| &revision.events) {
            for watcher in self.index.watchers_of(&event.key) {
                mark(watcher, event.revision);
            }
        }
    }
}
