//! The events that all watch streams share, and the feeds that supply them.
//!
//! A stream gets only events that were fetched under the version of the rights for which it has checked its watchers. So no
//! event passes a revocation, and none is missing after a grant (R28).

use super::positions::{Changes, Positions};
use super::segment::{Batch, Segment, interval};
use crate::limits::{EVENT_CACHE_BYTES, EVENT_RING_BYTES, MAX_CONCURRENT_CATCH_UPS, MAX_WATCHERS};
use crate::lock;
use crate::metrics::Metrics;
use pbft_kv::{Error, Store, Update};
use pbft_services::kv::{Cursor, EventsQuestion, Interval, KeyRange, RangeEnd, RangeEvents, Revision, RightsVersion, StoreError};
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{self, AbortHandle};

/// The pause after the shared feed has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The number of lagging watchers from which a stream first tries one page for all of them.
const MIN_PREFETCHING_WATCHERS: usize = 8;

/// The gateway's source of events.
pub struct Hub {
    store: Store,
    state: Mutex<State>,
    catch_ups: Semaphore,
    /// The permits for [`MAX_WATCHERS`].
    pub capacity: Arc<Semaphore>,
    pub metrics: Arc<Metrics>,
}

#[derive(Default)]
struct State {
    /// The task that follows the cluster, while there are watchers.
    follower: Option<AbortHandle>,
    /// The latest revisions.
    ring: Segment,
    /// Pages of older revisions, in the order of fetching.
    cache: VecDeque<Segment>,
    /// The streams that have watchers.
    streams: HashMap<u64, StreamState>,
    next_stream: u64,
}

#[derive(Default)]
struct StreamState {
    positions: Positions,
    rights: RightsVersion,
    wake: Arc<Notify>,
    /// Whether to wake the stream for every revision, because it owes its client a progress response.
    awaits_progress: bool,
}

impl Hub {
    pub fn new(store: Store, metrics: Arc<Metrics>) -> Arc<Self> {
        let (catch_ups, capacity) = (Semaphore::new(MAX_CONCURRENT_CATCH_UPS), Arc::new(Semaphore::new(MAX_WATCHERS)));
        Arc::new(Self { store, state: Mutex::default(), catch_ups, capacity, metrics })
    }

    pub(super) fn subscribe(self: &Arc<Self>) -> Subscription {
        let mut state = lock(&self.state);
        state.next_stream = state.next_stream.wrapping_add(1);
        Subscription { hub: self.clone(), stream: state.next_stream, wake: Arc::default(), rights: RightsVersion::default() }
    }

    /// The first revisions of `wanted`, which must exist, with at least the events of `keys`. Fetches them if they are not in
    /// memory. Returns `None` if the `rights` have changed.
    pub(super) async fn read(&self, keys: &KeyRange, wanted: Range<u64>, rights: RightsVersion) -> Result<Option<Batch>, Error> {
        if let Some(batch) = lock(&self.state).read(keys, &wanted, rights) {
            return Ok(Some(batch));
        }
        let _permit = self.catch_ups.acquire().await;
        // Another stream may have fetched them in the meantime.
        if let Some(batch) = lock(&self.state).read(keys, &wanted, rights) {
            return Ok(Some(batch));
        }
        let Some(page) = Box::pin(self.fetch(keys, &wanted, rights)).await? else { return Ok(None) };
        self.metrics.catch_up_pages.inc();
        let batch = page.read(&wanted).ok_or(Error::UnexpectedResult)?;
        lock(&self.state).cache_page(page);
        Ok(Some(batch))
    }

    /// Fetches one page for the keys of all `lagging` watchers together. After a short gap, that spares each a round trip of its own.
    pub(super) async fn prefetch(&self, mut lagging: Vec<(&KeyRange, u64)>, end: u64, rights: RightsVersion) {
        let oldest_recent = lock(&self.state).ring.start();
        lagging.retain(|(_, position)| *position < oldest_recent);
        let start = lagging.iter().map(|(_, position)| *position).min().unwrap_or(end);
        let spanned = lagging.iter().map(|(keys, _)| interval(keys)).reduce(|one, other| Interval {
            start: one.start.min(other.start),
            end: one.end.zip(other.end).map(|(one, other)| one.max(other)),
        });
        if let Some(keys) = spanned.filter(|_| lagging.len() >= MIN_PREFETCHING_WATCHERS) {
            let keys = KeyRange { start: keys.start, end: keys.end.map_or(RangeEnd::Last, RangeEnd::Before) };
            // The watchers' own reads report any failure.
            let _ = self.read(&keys, start..end, rights).await;
        }
    }

    async fn fetch(&self, keys: &KeyRange, wanted: &Range<u64>, rights: RightsVersion) -> Result<Option<Segment>, Error> {
        let from = Cursor { revision: wanted.start, index: 0 };
        let question = EventsQuestion { keys: keys.clone(), from, end: wanted.end, compacted: 0, rights };
        let segment_of = |found: RangeEvents| Segment::of_keys(wanted.start, rights, keys, &found);
        if let Some(found) = self.store.past_events(question.clone()).await {
            return Ok(Some(segment_of(found)));
        }
        match self.store.feed_under(wanted.start, rights).advance().await {
            Ok(Update::Revisions(revisions)) => {
                let mut page = Segment::new(wanted.start, rights);
                page.extend(revisions);
                Ok(Some(page))
            }
            Ok(Update::Rights(_)) => Ok(None),
            Err(Error::Store(StoreError::Compacted { oldest })) => {
                Ok(self.store.events_in_gap(question, oldest).await?.map(segment_of))
            }
            Err(error) => Err(error),
        }
    }

    /// Fills the ring from `start` on.
    async fn follow(self: Arc<Self>, start: u64, mut rights: RightsVersion) {
        let mut feed = self.store.feed_under(start, rights);
        loop {
            match feed.advance().await {
                Ok(Update::Revisions(revisions)) => self.update(|state| state.append(revisions)),
                Ok(Update::Rights(changed)) => {
                    rights = changed.version;
                    self.update(|state| state.restart(feed.position(), rights));
                }
                Err(Error::Store(StoreError::Compacted { oldest })) if oldest > feed.position() => {
                    feed = self.store.feed_under(oldest, rights);
                    self.update(|state| state.restart(oldest, rights));
                }
                Err(error) => {
                    tracing::warn!(event = "feed_failed", %error, "cannot follow the cluster's events; retrying");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Applies a follower's change, unless it has been replaced: an aborted task runs on until its next `await`.
    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        if state.follower.as_ref().is_some_and(|follower| follower.id() == task::id()) {
            change(&mut state);
        }
    }
}

impl State {
    fn read(&self, keys: &KeyRange, wanted: &Range<u64>, rights: RightsVersion) -> Option<Batch> {
        std::iter::once(&self.ring)
            .chain(&self.cache)
            .filter(|segment| segment.rights == rights && segment.has_events_of(keys))
            .find_map(|segment| segment.read(wanted))
    }

    fn append(&mut self, revisions: Vec<Revision>) {
        let changes = Changes::new(self.ring.end(), &revisions);
        for stream in self.streams.values_mut() {
            if stream.rights != self.ring.rights || stream.positions.skip_unrelated(&changes) || stream.awaits_progress {
                stream.wake.notify_one();
            }
        }
        self.ring.extend(revisions);
        self.ring.trim(EVENT_RING_BYTES);
    }

    /// Continues after a gap, or under new rights. Watchers before a gap fetch their own events, or learn that those are gone.
    fn restart(&mut self, revision: u64, rights: RightsVersion) {
        self.ring = Segment::new(revision, rights);
        self.streams.values().for_each(|stream| stream.wake.notify_one());
    }

    fn cache_page(&mut self, page: Segment) {
        self.cache.push_back(page);
        while self.cache.len() > 1 && self.cache.iter().map(Segment::bytes).sum::<usize>() > EVENT_CACHE_BYTES {
            self.cache.pop_front();
        }
    }

    /// Removes a stream. Without any, the gateway stops following the cluster.
    fn remove_stream(&mut self, stream: u64) {
        self.streams.remove(&stream);
        if let Some(follower) = self.follower.take_if(|_| self.streams.is_empty()) {
            follower.abort();
            (self.ring, self.cache) = Default::default();
        }
    }
}

/// One stream's access to the hub.
pub(super) struct Subscription {
    hub: Arc<Hub>,
    stream: u64,
    wake: Arc<Notify>,
    /// The version for which the stream has checked its watchers.
    rights: RightsVersion,
}

impl Subscription {
    pub const fn rights(&self) -> RightsVersion {
        self.rights
    }

    pub fn set_rights(&mut self, rights: RightsVersion) {
        self.rights = rights;
        lock(&self.hub.state).streams.entry(self.stream).and_modify(|stream| stream.rights = rights);
    }

    /// Whether the stream has watchers, and the shared feed has seen newer rights.
    pub fn has_outdated_rights(&self) -> bool {
        let state = lock(&self.hub.state);
        state.ring.rights > self.rights && state.streams.contains_key(&self.stream)
    }

    /// Adds a watcher at `position`. `current` is a revision that the store has reached.
    pub fn add(&self, id: i64, keys: KeyRange, position: u64, current: u64) {
        let mut state = lock(&self.hub.state);
        if state.follower.is_none() {
            let start = current.saturating_add(1);
            state.ring = Segment::new(start, self.rights);
            state.follower = Some(tokio::spawn(self.hub.clone().follow(start, self.rights)).abort_handle());
        }
        let new_stream = || StreamState { wake: self.wake.clone(), rights: self.rights, ..StreamState::default() };
        state.streams.entry(self.stream).or_insert_with(new_stream).positions.insert(id, keys, position);
    }

    pub fn remove(&self, id: i64) {
        let mut state = lock(&self.hub.state);
        let Some(stream) = state.streams.get_mut(&self.stream) else { return };
        stream.positions.remove(id);
        if stream.positions.is_empty() {
            state.remove_stream(self.stream);
        }
    }

    /// Records that a watcher has seen everything before `position`.
    pub fn advance(&self, id: i64, position: u64) {
        if let Some(stream) = lock(&self.hub.state).streams.get_mut(&self.stream) {
            stream.positions.set(id, position);
        }
    }

    /// The end of the verified revisions, and the watchers that have not reached it with their positions.
    pub fn backlog(&self, awaits_progress: bool) -> (u64, Vec<(i64, u64)>) {
        let mut state = lock(&self.hub.state);
        let end = state.ring.end();
        let Some(stream) = state.streams.get_mut(&self.stream) else { return (end, Vec::new()) };
        stream.awaits_progress = awaits_progress;
        (end, stream.positions.before(end))
    }

    /// Waits until the backlog may have grown.
    pub async fn changed(&self) {
        self.wake.notified().await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        lock(&self.hub.state).remove_stream(self.stream);
    }
}
