//! Scans a range at a fixed revision in steps, between which the store may change.

use super::scan::{Pending, View};
use crate::kv::bounds::Bounds;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::work::Work;
use crate::kv::{Interval, KeyRange, RangeEnd};

pub(in crate::kv) struct Walk {
    /// The keys that are still to be visited.
    rest: KeyRange,
    revision: u64,
}

impl Walk {
    pub fn new(Interval { start, end }: Interval, revision: u64) -> Self {
        Self { rest: KeyRange { start, end: end.map_or(RangeEnd::Last, RangeEnd::Before) }, revision }
    }

    /// Offers up to `max_keys` entries, until `take` refuses one. The next step starts with that one. Returns whether the walk has ended.
    pub fn step(&mut self, state: &State, max_keys: usize, mut take: impl FnMut(&EntryRef<'_>) -> bool) -> bool {
        // Keys that did not exist at the revision take time too. They are all in the history.
        let bounds = Bounds::new(&self.rest.start, &self.rest.end);
        let stop = if self.revision < state.revision { state.history.nth_key(&bounds, max_keys) } else { None };
        let window = KeyRange { start: self.rest.start.clone(), end: stop.map_or_else(|| self.rest.end.clone(), RangeEnd::before) };
        let view = View { state, pending: &Pending::new(), work: &Work::new(u64::MAX) };
        // A scan of the current entries is faster, because it merges nothing.
        let revision = if self.revision < state.revision { self.revision } else { 0 };
        for (taken, entry) in view.scan(&window, revision).filter_map(|found| view.entry(found)).enumerate() {
            if taken >= max_keys || !take(&entry) {
                self.rest.start = entry.key().into();
                return false;
            }
        }
        let Some(stop) = stop else { return true };
        self.rest.start = stop.into();
        false
    }
}
