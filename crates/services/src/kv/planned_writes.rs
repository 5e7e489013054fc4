//! The writes of a program's call, before the executor has checked them against the quota (R40).

use super::changes::Change;

/// Writes that can be [committed](super::KeyValueStore::commit_writes) as the next revision.
#[derive(Debug, Default)]
pub struct PlannedWrites {
    pub(super) changes: Vec<Change>,
    /// The entries that they create.
    pub added: EntryTotals,
    /// The entries that they replace or delete.
    pub removed: EntryTotals,
}

/// The size of some entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct EntryTotals {
    /// Their number.
    pub count: u64,
    /// The length of their keys and values.
    pub bytes: u64,
}

impl EntryTotals {
    pub(super) const fn add(&mut self, key_bytes: usize, value_bytes: usize) {
        self.count = self.count.saturating_add(1);
        self.bytes = self.bytes.saturating_add(key_bytes.saturating_add(value_bytes) as u64);
    }
}
