//! The events that all watch streams share, and what the streams want of the tasks that supply them.
//!
//! A stream gets only events that were fetched under the version of the rights for which it has checked its watchers. So no
//! event passes a revocation, and none is missing after a grant (R28).

use super::batch::Batch;
use super::index::WatcherId;
use super::registry::{Interest, Obstacle, Registry, Tracked};
use super::segment::Segment;
use crate::budgets::Budgets;
use crate::limits::MAX_CACHED_PAGES;
use pbft_services::kv::{Revision, RightsVersion, Selection, Wait};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Notify;

#[derive(Default)]
pub struct State {
    pub budgets: Budgets,
    pub registry: Registry,
    /// The latest revisions.
    pub ring: Segment,
    /// The keys that the shared feed carries, and the revision since which it does.
    pub selection: Selection,
    selected_from: u64,
    /// Whether the watchers have changed since the selection was last made from all of them.
    may_narrow: bool,
    /// Whether an event has arrived that nobody watches. Until then, a short selection is as good as an exact one.
    needs_precision: bool,
    /// Pages of older revisions, the newest first.
    cache: VecDeque<Page>,
    /// The feed does not wait for an event until it has reached this.
    wanted: Progress,
    begun_steps: u64,
    finished_step: u64,
    pub follower_wake: Arc<Notify>,
    /// The watchers whose catch-up has yet to start.
    pub lagging: Vec<Lagging>,
    pub catch_up_wake: Arc<Notify>,
}

/// A point in the life of the shared feed.
#[derive(Clone, Copy, Default)]
pub struct Progress {
    pub revision: u64,
    /// The number of a step, which is a question to the replicas and its answer.
    pub step: u64,
}

/// The events that were fetched for some lagging watchers.
pub struct Page {
    pub selection: Selection,
    pub segment: Segment,
}

/// A watcher whose next events are not in memory.
pub struct Lagging {
    pub watcher: WatcherId,
    pub interest: Arc<Interest>,
    pub position: u64,
    pub rights: RightsVersion,
}

impl Progress {
    pub const fn has_reached(self, other: Self) -> bool {
        self.revision >= other.revision && self.step >= other.step
    }
}

impl State {
    pub fn new(start: u64, rights: RightsVersion, budgets: Budgets) -> Self {
        Self { budgets, ring: Segment::new(start, rights), ..Self::default() }
    }

    pub fn add(&mut self, watcher: WatcherId, interest: Interest) {
        let is_followed = self.selection.covers(&interest.keys, interest.wants_previous);
        if !is_followed {
            self.may_narrow = true;
            self.want(Progress { revision: 0, step: self.next_step() });
        }
        let tracked =
            Tracked { interest: Arc::new(interest), followed_from: is_followed.then_some(self.selected_from), obstacle: None };
        self.registry.insert(watcher, tracked, self.ring.end());
    }

    pub fn remove(&mut self, watcher: WatcherId) {
        self.registry.remove(watcher);
        self.may_narrow = true;
    }

    pub const fn progress(&self) -> Progress {
        Progress { revision: self.ring.end().saturating_sub(1), step: self.finished_step }
    }

    pub const fn next_step(&self) -> u64 {
        self.begun_steps.saturating_add(1)
    }

    /// Makes the feed reach a point without waiting for an event. The store must have reached its revision.
    pub fn want(&mut self, point: Progress) {
        self.wanted = Progress { revision: self.wanted.revision.max(point.revision), step: self.wanted.step.max(point.step) };
        if !self.progress().has_reached(point) {
            self.follower_wake.notify_one();
        }
    }

    /// Drops the keys that nobody watches any more. Returns the number of watchers that it has visited.
    pub fn narrow(&mut self) -> usize {
        if !std::mem::take(&mut self.may_narrow) {
            return 0;
        }
        let watched: Vec<_> = self.registry.interests().map(Interest::selected).collect();
        let count = watched.len();
        self.select(Selection::of(watched));
        count
    }

    /// Selects the keys of new watchers, and says what the feed's next step may wait for.
    pub fn begin_step(&mut self) -> Wait {
        self.begun_steps = self.next_step();
        let added = self.registry.follow_all_from(self.ring.end());
        if !added.is_empty() {
            self.select(self.selection.with(added));
        }
        if self.wanted.revision >= self.ring.end() {
            Wait::ForRevision
        } else if self.wanted.step > self.finished_step {
            Wait::No
        } else {
            Wait::ForEvent
        }
    }

    fn select(&mut self, selection: Selection) {
        let selection = if self.needs_precision { selection } else { selection.shortened() };
        if self.selection != selection {
            self.selection = selection;
            self.selected_from = self.ring.end();
        }
    }

    /// Adds the selected events before the revision `end`.
    pub fn finish_step(&mut self, revisions: Vec<Revision>, end: u64) {
        self.finished_step = self.begun_steps;
        let are_all_watched = self.registry.mark_concerned(&(self.ring.end()..end), &revisions, self.ring.rights);
        if !self.needs_precision && !are_all_watched {
            self.needs_precision = true;
            self.may_narrow = true;
        }
        self.ring.extend(revisions, end);
        self.ring.trim(self.budgets.event_ring_bytes);
    }

    /// Continues after a gap, or under new rights. Watchers before a gap fetch their own events, or learn that those are gone.
    pub fn restart(&mut self, revision: u64, rights: RightsVersion) {
        self.registry.mark_all(&(self.ring.end()..revision));
        self.ring = Segment::new(revision, rights);
    }

    /// The watcher's events in the first revisions of `wanted`. If they are not in memory, it has them fetched.
    pub fn read(&mut self, watcher: WatcherId, wanted: &Range<u64>, rights: RightsVersion) -> Result<Batch, Obstacle> {
        let Some(tracked) = self.registry.get_mut(watcher) else { return Ok(Batch::empty(wanted.end)) };
        match tracked.obstacle.clone() {
            Some(Obstacle::RightsChanged) => {
                // The stream tries again when it has checked them.
                tracked.obstacle = None;
                self.advance(watcher, wanted.start);
                return Err(Obstacle::RightsChanged);
            }
            Some(obstacle) => return Err(obstacle),
            None => {}
        }
        let interest = &tracked.interest;
        let is_followed = tracked.followed_from.is_some_and(|from| from <= wanted.start);
        let pages = self.cache.iter_mut().filter(|page| page.selection.covers(&interest.keys, interest.wants_previous));
        let segments = is_followed.then_some(&mut self.ring).into_iter().chain(pages.map(|page| &mut page.segment));
        let mut usable = segments.filter(|segment| segment.rights == rights);
        if let Some(batch) = usable.find_map(|segment| segment.read(&interest.keys, wanted)) {
            return Ok(batch);
        }
        tracked.obstacle = Some(Obstacle::Fetching);
        self.lagging.push(Lagging { watcher, interest: interest.clone(), position: wanted.start, rights });
        self.catch_up_wake.notify_one();
        Err(Obstacle::Fetching)
    }

    /// Records that a watcher has seen everything before `position`.
    pub fn advance(&mut self, watcher: WatcherId, position: u64) {
        let Some(stream) = self.registry.streams.get_mut(&watcher.stream) else { return };
        stream.advance(watcher.id, position);
        // Even if no watcher is behind any more, the stream may owe progress.
        if position < self.ring.end() {
            stream.wake.notify_one();
        }
    }

    pub fn cache_page(&mut self, page: Page) {
        self.cache.push_front(page);
        self.cache.truncate(MAX_CACHED_PAGES);
        let limit = self.budgets.event_cache_bytes;
        while self.cache.len() > 1 && self.cache.iter().map(|page| page.segment.bytes()).sum::<usize>() > limit {
            self.cache.pop_back();
        }
    }

    /// Whether a watcher still exists. A new one may have taken its id.
    pub fn is_waiting(&mut self, lagging: &Lagging) -> bool {
        self.registry.get_mut(lagging.watcher).is_some_and(|tracked| Arc::ptr_eq(&tracked.interest, &lagging.interest))
    }

    /// Ends a watcher's catch-up, and wakes its stream.
    pub fn release(&mut self, lagging: &Lagging, obstacle: Option<Obstacle>) {
        if self.is_waiting(lagging)
            && let Some(stream) = self.registry.streams.get_mut(&lagging.watcher.stream)
        {
            stream.watchers.entry(lagging.watcher.id).and_modify(|tracked| tracked.obstacle = obstacle);
            stream.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::segment::tests::deletion;

    fn add(state: &mut State, id: i64, prefix: &str, start: u64, wants_previous: bool) {
        let keys = pbft_services::kv::Interval::prefix(prefix);
        state.add(WatcherId { stream: 0, id }, Interest { keys, wants_previous, start });
    }

    /// The watchers that are behind, with their positions and whether their events are in memory.
    fn behind(state: &mut State) -> Vec<(i64, u64, bool)> {
        let end = state.ring.end();
        let behind = state.registry.streams[&0].behind.clone();
        let mut read = |id, position| state.read(WatcherId { stream: 0, id }, &(position..end), RightsVersion::default());
        behind.into_iter().map(|(id, unseen)| (id, unseen.start, read(id, unseen.start).is_ok())).collect()
    }

    #[test]
    fn r26_a_step_concerns_the_watchers_of_its_events_and_those_that_its_question_did_not_name() {
        let mut state = State::new(5, RightsVersion::default(), Budgets::default());
        add(&mut state, 0, "a", 5, false);
        add(&mut state, 1, "idle", 5, false);
        assert_eq!(state.begin_step(), Wait::No);
        add(&mut state, 2, "new", 6, false);
        add(&mut state, 3, "a", 5, true);
        add(&mut state, 4, "a", 20, false);
        state.finish_step(vec![deletion(7, b"a")], 10);
        assert_eq!(state.begin_step(), Wait::No);
        assert_eq!(behind(&mut state), [(0, 7, true), (2, 6, false), (3, 5, false)]);
        state.finish_step(Vec::new(), 10);
        assert_eq!(state.begin_step(), Wait::ForEvent);
    }

    #[test]
    fn r26_only_its_own_events_or_a_gap_keep_a_watcher_behind_while_it_is_served() {
        let mut state = State::new(5, RightsVersion::default(), Budgets::default());
        add(&mut state, 0, "a", 5, false);
        add(&mut state, 1, "b", 5, false);
        state.begin_step();
        state.finish_step(vec![deletion(5, b"a"), deletion(6, b"b")], 7);
        state.finish_step(vec![deletion(7, b"b")], 8);
        (0..2).for_each(|id| state.advance(WatcherId { stream: 0, id }, 7));
        assert_eq!(behind(&mut state), [(1, 7, true)]);

        state.finish_step(vec![deletion(8, b"a")], 9);
        state.restart(20, RightsVersion::default());
        (0..2).for_each(|id| state.advance(WatcherId { stream: 0, id }, 9));
        assert_eq!(behind(&mut state), [(0, 9, false), (1, 9, false)]);
    }

    #[test]
    fn r28_an_idle_watcher_skips_no_revision_that_was_selected_under_other_rights() {
        let mut state = State::new(5, RightsVersion { policy: 1, users: 0 }, Budgets::default());
        add(&mut state, 0, "a", 5, false);
        state.begin_step();
        state.finish_step(Vec::new(), 10);
        assert_eq!(behind(&mut state), [(0, 5, false)]);
    }

    #[test]
    fn r26_the_first_unwatched_event_makes_the_selection_exact() {
        let mut state = State::new(5, RightsVersion::default(), Budgets::default());
        (0..100).for_each(|id| add(&mut state, id, &format!("{id:02}/own"), 5, false));
        state.narrow();
        assert!(state.selection.keys.contains(b"95/other"));
        state.finish_step(vec![deletion(5, b"95/other")], 6);
        state.narrow();
        assert_eq!((state.selection.keys.contains(b"95/other"), state.selection.keys.intervals().len()), (false, 100));
    }

    #[test]
    fn r26_the_feed_drops_the_keys_of_a_cancelled_watcher() {
        let mut state = State::new(5, RightsVersion::default(), Budgets::default());
        add(&mut state, 0, "a", 5, false);
        add(&mut state, 1, "c", 5, false);
        state.begin_step();
        state.remove(WatcherId { stream: 0, id: 1 });
        assert_eq!([state.narrow(), state.narrow()], [1, 0]);
        assert_eq!([b"a", b"c"].map(|key| state.selection.keys.contains(key)), [true, false]);
    }
}
