//! The sliding window of a client's ordered timestamps, used to detect duplicate and expired requests (R8).

use pbft_message::Timestamp;
use std::collections::BTreeSet;

/// The highest ordered timestamps of one client. Agreement keeps one window per client, as a cheap mirror of the
/// `ClientTable` without results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestWindow {
    limit: usize,
    timestamps: BTreeSet<Timestamp>,
}

/// The status of a timestamp in a [`RequestWindow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// Not ordered yet.
    New,
    /// Already ordered, possibly for a different request.
    Ordered,
    /// Below the lowest timestamp of a full window.
    TooOld,
}

impl RequestWindow {
    /// Creates a window of the `limit` highest timestamps. The limit is W, `requests_in_flight` in the genesis.
    pub const fn new(limit: usize) -> Self {
        Self { limit, timestamps: BTreeSet::new() }
    }

    /// Classifies a timestamp. Only a [`New`](Admission::New) request would run.
    pub(crate) fn admits(&self, timestamp: Timestamp) -> Admission {
        if self.timestamps.last().is_none_or(|highest| timestamp > *highest) {
            return Admission::New;
        }
        if self.timestamps.contains(&timestamp) {
            return Admission::Ordered;
        }
        if is_too_old(timestamp, self.timestamps.len(), self.timestamps.first().copied(), self.limit) {
            return Admission::TooOld;
        }
        Admission::New
    }

    /// Records an ordered timestamp, dropping the lowest if the window overflows. Returns `false` unless it is new.
    pub fn insert(&mut self, timestamp: Timestamp) -> bool {
        if self.admits(timestamp) != Admission::New {
            return false;
        }
        self.timestamps.insert(timestamp);
        if self.timestamps.len() > self.limit {
            self.timestamps.pop_first();
        }
        true
    }
}

/// Whether the window is full and `timestamp` is not above its lowest entry (R8).
pub(super) fn is_too_old(timestamp: Timestamp, count: usize, lowest: Option<Timestamp>, limit: usize) -> bool {
    count >= limit && lowest.is_some_and(|lowest| timestamp <= lowest)
}
