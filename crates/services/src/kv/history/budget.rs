//! The space that the history may take (R35).

use super::record::RECORD_OVERHEAD;
use crate::kv::changes::Change;
use crate::kv::entries::ENTRY_FIXED_BYTES;

/// The records get this share of the quota.
const QUOTA_DIVISOR: u64 = 16;
const MAX_RECORDS_BYTES: u64 = 256 << 20;
const MAX_VALUES_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub(in crate::kv) struct Budget {
    /// The bytes of records, which are in memory.
    pub records: u64,
    /// The bytes of values, which are on disk. Before store version 4 they count as part of the records.
    pub(super) values: Option<u64>,
}

/// The part of a revision that the history keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::kv) enum Kept {
    Nothing,
    /// The changes, without the entries that they replaced.
    Events,
    All,
}

impl Budget {
    /// The budget of store versions 2 and 3.
    pub fn single(quota: u64) -> Self {
        Self { records: (quota / QUOTA_DIVISOR).clamp(4 << 20, MAX_RECORDS_BYTES), values: None }
    }

    /// The budgets from version 4 on. Values may use the `free` part of the quota. The minimums are counted in segments of the map,
    /// which have 1 MiB except in a simulation.
    pub fn divided(quota: u64, free: u64, segment_bytes: u64) -> Self {
        let share = (quota / QUOTA_DIVISOR).min(MAX_RECORDS_BYTES);
        let min_values = share.max(segment_bytes.saturating_mul(4));
        Self { records: share.max(segment_bytes.saturating_mul(64)), values: Some(free.min(MAX_VALUES_BYTES).max(min_values)) }
    }

    /// The most that can be kept of a revision, judged by its keys. A large deletion then copies nothing only to discard it.
    pub fn allows(self, changes: &[Change]) -> Kept {
        if self.values.is_none() {
            return Kept::All;
        }
        let events: u64 = changes.iter().map(|change| RECORD_OVERHEAD.saturating_add(change.key.len() as u64)).sum();
        let deletions = changes.iter().filter(|change| change.entry.is_none());
        let entries: u64 = deletions.map(|change| ENTRY_FIXED_BYTES.saturating_add(change.key.len()) as u64).sum();
        match self.records.checked_sub(events) {
            None => Kept::Nothing,
            Some(rest) if rest < entries => Kept::Events,
            Some(_) => Kept::All,
        }
    }
}
