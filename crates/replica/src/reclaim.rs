//! Decides when a snapshot is worth writing only to free the disk space of deleted data.
//!
//! [`SnapshotPolicy`](crate::SnapshotPolicy) waits for the journal to grow, which a deletion hardly makes it do. This policy instead
//! limits each snapshot and the journal to 1.5 times the present state, plus a margin. A snapshot that it asks for therefore frees
//! at least half as many bytes as it writes.

use pbft_message::SequenceNumber;
use pbft_protocol::service::Usage;
use std::collections::BTreeMap;

/// The margin is this fraction of `limits.journal_bytes`: 16 MiB by default.
const MARGIN_DIVISOR: u64 = 4;
/// The maximum number of checkpoints that wait to become stable. The largest log window holds this many.
const MAX_PENDING: usize = 16_384;

/// Compares the size of the stable state with the sizes that the disk may still hold.
#[derive(Clone, Debug)]
pub struct ReclaimPolicy {
    margin: u64,
    /// The largest size since the last checkpoint.
    recent_peak: u64,
    /// For each checkpoint that is not stable yet, its size and the largest size since the one before.
    pending: BTreeMap<SequenceNumber, (u64, u64)>,
    /// The size of the stable state. `None` if the service does not account for it.
    stable: Option<u64>,
    /// The largest size since the last snapshot, including that snapshot's.
    peak: u64,
}

impl ReclaimPolicy {
    /// `journal_bytes` is the configured journal growth between snapshots, and `recovered` the usage of the state that was loaded.
    pub fn new(journal_bytes: u64, recovered: Option<Usage>) -> Self {
        let stable = recovered.map(size);
        Self { margin: journal_bytes / MARGIN_DIVISOR, recent_peak: 0, pending: BTreeMap::new(), stable, peak: stable.unwrap_or(0) }
    }

    /// The bytes of deleted data that are not worth reclaiming.
    pub const fn margin(&self) -> u64 {
        self.margin
    }

    /// Records the present usage.
    pub fn record_usage(&mut self, usage: Option<Usage>) {
        self.recent_peak = self.recent_peak.max(usage.map_or(0, size));
    }

    /// Records the usage at a checkpoint that was just executed or installed.
    pub fn record_checkpoint(&mut self, sequence: SequenceNumber, usage: Option<Usage>) {
        self.record_usage(usage);
        let peak = std::mem::take(&mut self.recent_peak);
        self.pending.extend(usage.map(|usage| (sequence, (size(usage), peak))));
        if self.pending.len() > MAX_PENDING {
            self.pending.pop_first();
        }
    }

    /// Records that a checkpoint has become the stable state.
    pub fn record_stable(&mut self, sequence: SequenceNumber) {
        let later = self.pending.split_off(&sequence.next());
        for (size, peak) in std::mem::replace(&mut self.pending, later).into_values() {
            self.stable = Some(size);
            self.peak = self.peak.max(peak);
        }
    }

    /// Records that the stable state is being saved.
    pub fn record_snapshot(&mut self) {
        self.peak = self.stable.unwrap_or(0);
    }

    /// Whether the state has shrunk enough since the last snapshot to save it again.
    pub fn has_shrunk(&self) -> bool {
        self.is_excessive(self.peak)
    }

    /// Whether `bytes` on disk are too many for the stable state.
    pub fn is_excessive(&self, bytes: u64) -> bool {
        self.stable.is_some_and(|size| bytes > size.saturating_add(size / 2).saturating_add(self.margin))
    }
}

const fn size(usage: Usage) -> u64 {
    usage.bytes.saturating_add(usage.history_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(bytes: u64, history_bytes: u64) -> Option<Usage> {
        Some(Usage { bytes, quota: 1 << 30, history_bytes })
    }

    fn stabilise(policy: &mut ReclaimPolicy, sequence: u64, usage: Option<Usage>) -> bool {
        policy.record_checkpoint(SequenceNumber(sequence), usage);
        policy.record_stable(SequenceNumber(sequence));
        policy.has_shrunk()
    }

    #[test]
    fn a_snapshot_is_due_once_deleted_data_has_left_the_history() {
        let mut policy = ReclaimPolicy::new(64, usage(0, 0));
        assert!(!stabilise(&mut policy, 1, usage(166, 0)));
        assert!(!stabilise(&mut policy, 2, usage(0, 166)), "deleted, but not compacted");
        assert!(!stabilise(&mut policy, 3, usage(60, 40)), "1.5 times 100, plus 16, is 166");
        assert!(stabilise(&mut policy, 4, usage(60, 39)));
        policy.record_snapshot();
        assert!(!policy.has_shrunk());
    }

    #[test]
    fn only_the_stable_state_counts_but_skipped_checkpoints_raise_the_peak() {
        let mut policy = ReclaimPolicy::new(64, usage(0, 0));
        policy.record_checkpoint(SequenceNumber(1), usage(1000, 0));
        policy.record_checkpoint(SequenceNumber(2), usage(900, 0));
        policy.record_checkpoint(SequenceNumber(3), usage(620, 0));
        policy.record_stable(SequenceNumber(2));
        assert!(!policy.has_shrunk());
        policy.record_stable(SequenceNumber(3));
        assert!(policy.has_shrunk());
    }

    #[test]
    fn a_deletion_that_is_replayed_after_a_restart_is_reclaimed() {
        assert!(stabilise(&mut ReclaimPolicy::new(64, usage(1000, 0)), 9, usage(0, 0)));
    }

    #[test]
    fn a_deletion_before_the_first_checkpoint_with_accounting_is_reclaimed() {
        let mut policy = ReclaimPolicy::new(64, None);
        policy.record_usage(usage(1000, 0));
        assert!(stabilise(&mut policy, 1, usage(0, 0)));
    }

    #[test]
    fn a_service_without_accounting_is_left_alone() {
        let mut policy = ReclaimPolicy::new(64, None);
        assert!(!stabilise(&mut policy, 1, None) && !policy.is_excessive(u64::MAX));
    }
}
