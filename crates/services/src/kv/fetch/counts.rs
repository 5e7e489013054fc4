//! Remembers recent counts. Every page of a list reports the number of remaining keys, which would otherwise take quadratic time.

#![allow(clippy::disallowed_types, reason = "one thread uses the mutex, and a `RefCell` would keep the store from being `Sync`")]

use crate::kv::Interval;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

const MAX_COUNTS: usize = 1024;

/// The number of keys in an interval at a revision.
#[derive(Clone, Debug)]
pub(super) struct Count {
    pub keys: Interval,
    pub revision: u64,
    pub count: u64,
}

/// The latest counts. They are not part of the state, and never become false.
#[derive(Debug, Default)]
pub(in crate::kv) struct Counts(Mutex<VecDeque<Count>>);

impl Counts {
    /// The count with the same end that starts nearest before `keys`.
    pub(super) fn nearest(&self, keys: &Interval, revision: u64) -> Option<Count> {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_usable = |known: &&Count| known.revision == revision && known.keys.end == keys.end && known.keys.start <= keys.start;
        counts.iter().filter(is_usable).max_by_key(|known| &known.keys.start).cloned()
    }

    pub(super) fn remember(&self, count: Count) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.push_front(count);
        counts.truncate(MAX_COUNTS);
    }
}
