//! The size of a lease, which decides the work of ending it.

use crate::kv::version::Rules;
use crate::kv::work::{Task, charged_key_bytes};
use pbft_invariant::deduct;

/// The number of a lease's keys, and their total length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct LeaseSize {
    pub keys: usize,
    pub key_bytes: usize,
}

impl LeaseSize {
    pub const fn add(&mut self, key: &[u8]) {
        (self.keys, self.key_bytes) = (self.keys.saturating_add(1), self.key_bytes.saturating_add(key.len()));
    }

    pub fn remove(&mut self, key: &[u8]) {
        deduct(&mut self.keys, 1);
        deduct(&mut self.key_bytes, key.len());
    }

    pub const fn plus(self, other: Self) -> Self {
        Self { keys: self.keys.saturating_add(other.keys), key_bytes: self.key_bytes.saturating_add(other.key_bytes) }
    }

    /// The work of ending a lease of this size.
    pub const fn ending(self, rules: Rules) -> Task {
        Task::EndLease { keys: self.keys, key_bytes: charged_key_bytes(self.keys, self.key_bytes, rules) }
    }
}
