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
    /// The revisions in which each of these watchers may have events that it has yet to see. The others have seen the whole ring.
    pub behind: BTreeMap<i64, Range<u64>>,
    /// The end of the last span that has concerned all watchers. It extends each of the spans in `behind`.
    all_marked_until: u64,
    pub rights: RightsVersion,
    pub wake: Arc<Notify>,
    /// Whether to wake the stream at every step of the feed, because it owes its client a progress response.
    awaits_progress: bool,
}

#[derive(Default)]
pub struct Registry {
    pub streams: HashMap<u64, StreamState>,
    index: Index,
    /// The watchers whose keys the shared feed does not carry yet.
    unfollowed: BTreeSet<WatcherId>,
    /// The streams that may await progress or have other rights than the feed. A step visits no other stream without events.
    unsettled: BTreeSet<u64>,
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
        if let Some(unseen) = self.behind.get_mut(&id) {
            unseen.end = unseen.end.max(span.end);
            return;
        }
        let Some(watcher) = self.watchers.get(&id) else { return };
        let position = span.start.max(watcher.interest.start);
        if position < span.end {
            self.behind.insert(id, position..span.end);
            self.wake.notify_one();
        }
    }

    /// Records that a watcher has seen everything before `position`. Later writes to other keys do not keep it behind.
    pub fn advance(&mut self, id: i64, position: u64) {
        let Some(unseen) = self.behind.get_mut(&id) else { return };
        unseen.start = position;
        if position >= unseen.end.max(self.all_marked_until) {
            self.behind.remove(&id);
        }
    }

    fn mark_all(&mut self, span: &Range<u64>) {
        self.all_marked_until = span.end;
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
        self.unsettled.insert(watcher.stream);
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
            self.unsettled.remove(&watcher.stream);
        }
    }

    pub fn get_mut(&mut self, watcher: WatcherId) -> Option<&mut Tracked> {
        self.streams.get_mut(&watcher.stream)?.watchers.get_mut(&watcher.id)
    }

    pub fn set_rights(&mut self, stream: u64, rights: RightsVersion) {
        if let Some(state) = self.streams.get_mut(&stream) {
            state.rights = rights;
            self.unsettled.insert(stream);
        }
    }

    pub fn set_awaits_progress(&mut self, stream: u64, awaits_progress: bool) {
        let Some(state) = self.streams.get_mut(&stream) else { return };
        state.awaits_progress = awaits_progress;
        if awaits_progress {
            self.unsettled.insert(stream);
        }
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

    /// Marks all watchers, because the feed has skipped a `span` or has changed its rights.
    pub fn mark_all(&mut self, span: &Range<u64>) {
        for (id, stream) in &mut self.streams {
            stream.mark_all(span);
            self.unsettled.insert(*id);
        }
    }

    /// Marks the watchers that may have events in a `span`, whose `revisions` the feed has selected under `rights`. Returns whether
    /// every event has a watcher.
    pub fn mark_concerned(&mut self, span: &Range<u64>, revisions: &[Revision], rights: RightsVersion) -> bool {
        self.unsettled.retain(|id| {
            let Some(stream) = self.streams.get_mut(id) else { return false };
            if stream.rights != rights {
                stream.mark_all(span);
            } else if stream.awaits_progress {
                stream.wake.notify_one();
            }
            stream.rights != rights || stream.awaits_progress
        });
        let mut mark = |watcher: WatcherId, start: u64| {
            if let Some(stream) = self.streams.get_mut(&watcher.stream) {
                stream.mark(watcher.id, &(start..span.end));
            }
        };
        for watcher in &self.unfollowed {
            mark(*watcher, span.start);
        }
        let mut are_all_watched = true;
        for event in revisions.iter().flat_map(|revision| &revision.events) {
            let mut is_watched = false;
            self.index.for_each_watcher_of(&event.key, |watcher| {
                mark(watcher, event.revision);
                is_watched = true;
            });
            are_all_watched &= is_watched;
        }
        are_all_watched
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_visits_only_the_streams_that_await_progress_or_have_other_rights() {
        let mut registry = Registry::default();
        for stream in 0..100 {
            let interest = Arc::new(Interest { keys: Interval::prefix("idle"), wants_previous: false, start: 5 });
            registry.insert(WatcherId { stream, id: 0 }, Tracked { interest, followed_from: Some(5), obstacle: None }, 5);
        }
        let (old, later) = (RightsVersion::default(), RightsVersion { policy: 1, users: 0 });
        registry.mark_concerned(&(5..6), &[], old);
        assert!(registry.unsettled.is_empty());

        registry.set_awaits_progress(3, true);
        registry.set_rights(7, later);
        registry.mark_concerned(&(6..7), &[], old);
        assert_eq!(registry.unsettled, BTreeSet::from([3, 7]));

        registry.mark_all(&(7..7));
        registry.mark_concerned(&(7..8), &[], later);
        assert_eq!(registry.streams.values().filter(|stream| !stream.behind.is_empty()).count(), 100);
        assert_eq!(registry.unsettled.len(), 99);
    }
}
