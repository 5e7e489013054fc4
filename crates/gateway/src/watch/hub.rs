//! [`Hub`], which follows the cluster while there are watchers, and each stream's [`Subscription`] to it.

use super::batch::Batch;
use super::index::WatcherId;
use super::registry::{Interest, Obstacle};
use super::state::{Progress, State};
use super::{catch_up, follower};
use crate::budgets::Budgets;
use crate::metrics::Metrics;
use crate::mutex::lock;
use pbft_kv::Store;
use pbft_services::kv::RightsVersion;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tokio::sync::{Notify, Semaphore};
use tokio_util::task::AbortOnDropHandle;

/// The gateway's source of events.
pub struct Hub {
    store: Store,
    supply: Mutex<Weak<Supply>>,
    next_stream: AtomicU64,
    pub budgets: Budgets,
    /// The permits for watchers.
    pub capacity: Arc<Semaphore>,
    pub metrics: Arc<Metrics>,
}

/// The shared events, and the task that fetches them. Each stream with watchers keeps them alive.
struct Supply {
    state: Arc<Mutex<State>>,
    _task: AbortOnDropHandle<()>,
}

impl Hub {
    pub fn new(store: Store, budgets: Budgets, metrics: Arc<Metrics>) -> Arc<Self> {
        let capacity = Arc::new(Semaphore::new(budgets.watchers));
        Arc::new(Self { store, supply: Mutex::default(), next_stream: AtomicU64::new(0), budgets, capacity, metrics })
    }

    pub(super) fn subscribe(self: &Arc<Self>) -> Subscription {
        let stream = self.next_stream.fetch_add(1, Ordering::Relaxed);
        Subscription { hub: self.clone(), supply: None, stream, wake: Arc::default(), rights: RightsVersion::default() }
    }

    /// The running supply, or a new one from the revision `start` on.
    fn supply(self: &Arc<Self>, start: u64, rights: RightsVersion) -> Arc<Supply> {
        let mut running = lock(&self.supply);
        if let Some(supply) = running.upgrade() {
            return supply;
        }
        let state = Arc::new(Mutex::new(State::new(start, rights, self.budgets)));
        let task = tokio::spawn(self.clone().fill(state.clone()));
        let supply = Arc::new(Supply { state, _task: AbortOnDropHandle::new(task) });
        *running = Arc::downgrade(&supply);
        supply
    }

    async fn fill(self: Arc<Self>, state: Arc<Mutex<State>>) {
        tokio::join!(follower::follow(&self.store, &state), catch_up::serve(&self.store, &state, &self.metrics));
    }
}

/// One stream's access to the hub.
pub(super) struct Subscription {
    hub: Arc<Hub>,
    supply: Option<Arc<Supply>>,
    stream: u64,
    wake: Arc<Notify>,
    /// The version for which the stream has checked its watchers.
    rights: RightsVersion,
}

/// The work of a stream at one instant.
#[derive(Default)]
pub(super) struct Backlog {
    pub progress: Progress,
    /// The revisions that each watcher is missing, unless they are being fetched.
    pub missing: Vec<(i64, Range<u64>)>,
    pub is_fetching: bool,
}

impl Subscription {
    pub const fn rights(&self) -> RightsVersion {
        self.rights
    }

    pub fn set_rights(&mut self, rights: RightsVersion) {
        self.rights = rights;
        if let Some(mut state) = self.state() {
            state.registry.set_rights(self.stream, rights);
        }
    }

    /// Whether the stream has watchers, and the shared feed has seen newer rights.
    pub fn has_outdated_rights(&self) -> bool {
        self.state().is_some_and(|state| state.ring.rights > self.rights)
    }

    /// Adds a watcher. `current` is a revision that the store has reached.
    pub fn add(&mut self, id: i64, interest: Interest, current: u64) {
        let watcher = self.watcher(id);
        let supply = self.supply.get_or_insert_with(|| self.hub.supply(current.saturating_add(1), self.rights));
        let mut state = lock(&supply.state);
        let stream = state.registry.streams.entry(self.stream).or_default();
        stream.wake = self.wake.clone();
        stream.rights = self.rights;
        state.add(watcher, interest);
    }

    pub fn remove(&mut self, id: i64) {
        let Some(mut state) = self.state() else { return };
        state.remove(self.watcher(id));
        let was_last = !state.registry.streams.contains_key(&self.stream);
        drop(state);
        if was_last {
            self.supply = None;
        }
    }

    /// The watcher's events in the first revisions of `wanted`.
    pub fn read(&self, id: i64, wanted: &Range<u64>) -> Result<Batch, Obstacle> {
        self.state().ok_or(Obstacle::Fetching)?.read(self.watcher(id), wanted, self.rights)
    }

    /// Records that a watcher has seen everything before `position`.
    pub fn advance(&self, id: i64, position: u64) {
        if let Some(mut state) = self.state() {
            state.advance(self.watcher(id), position);
        }
    }

    /// The number of the feed's first step that begins after this call.
    pub fn next_step(&self) -> u64 {
        self.state().map_or(0, |state| state.next_step())
    }

    /// The work that is waiting. The feed is brought to the `awaited` points, and wakes the stream on its way.
    pub fn backlog(&self, awaited: impl IntoIterator<Item = Progress>) -> Backlog {
        let Some(mut state) = self.state() else { return Backlog::default() };
        let mut awaits_progress = false;
        for point in awaited {
            state.want(point);
            awaits_progress = true;
        }
        state.registry.set_awaits_progress(self.stream, awaits_progress);
        let end = state.ring.end();
        let mut backlog = Backlog { progress: state.progress(), ..Backlog::default() };
        let Some(stream) = state.registry.streams.get(&self.stream) else { return backlog };
        for (id, unseen) in &stream.behind {
            match stream.watchers.get(id).and_then(|tracked| tracked.obstacle.as_ref()) {
                Some(Obstacle::Fetching) => backlog.is_fetching = true,
                _ => backlog.missing.push((*id, unseen.start..end)),
            }
        }
        backlog
    }

    /// Waits until the backlog may have grown.
    pub async fn changed(&self) {
        self.wake.notified().await;
    }

    const fn watcher(&self, id: i64) -> WatcherId {
        WatcherId { stream: self.stream, id }
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        self.supply.as_ref().map(|supply| lock(&supply.state))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let Some(mut state) = self.state() else { return };
        let Some(stream) = state.registry.streams.get(&self.stream) else { return };
        for id in Vec::from_iter(stream.watchers.keys().copied()) {
            state.remove(self.watcher(id));
        }
    }
}
