//! Decides when a state that is kept on disk needs a snapshot although its journal is short.

use pbft_crypto::Digest;
use pbft_replica::SnapshotPolicy;
use std::sync::Arc;

/// An idle replica saves its state once this many chunks have changed. That frees the files of the replaced ones, which cleaning
/// produces without much growth of the journal.
const IDLE_CHANGED_CHUNKS: usize = 32;
/// This many bytes of new chunks count as one byte of journal. A small request can rewrite a large value, and a restart would have to
/// repeat that work.
const STORED_BYTES_DIVISOR: u64 = 8;

/// The state at the last snapshot.
#[derive(Debug, Default)]
pub struct LastSaved {
    /// The digests of the service's chunks.
    pub leaves: Arc<Vec<Digest>>,
    /// The size of the chunks that the service had created.
    pub stored_bytes: u64,
    /// Whether the state was in memory. Its size then says nothing about the cost of a snapshot on disk.
    pub was_in_memory: bool,
}

impl LastSaved {
    /// The growth of the journal that is worth as much as the chunks that were created since.
    pub const fn growth(&self, stored_bytes: u64) -> u64 {
        stored_bytes.saturating_sub(self.stored_bytes) / STORED_BYTES_DIVISOR
    }

    /// Whether `growth` calls for the next snapshot, if the file of the last one has `size` bytes.
    pub fn is_outgrown(&self, policy: SnapshotPolicy, growth: u64, size: u64) -> bool {
        policy.is_due(growth, if self.was_in_memory { 0 } else { size })
    }

    /// Whether a state with these chunks differs enough for an idle replica to save it.
    pub fn differs_from(&self, leaves: &[Digest]) -> bool {
        leaves.iter().enumerate().filter(|(index, leaf)| self.leaves.get(*index) != Some(leaf)).count() >= IDLE_CHANGED_CHUNKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_and_added_chunks_count_towards_an_idle_snapshot() {
        let last = LastSaved { leaves: Arc::new(vec![Digest::ZERO; 100]), ..LastSaved::default() };
        let with = |unchanged, other| [vec![Digest::ZERO; unchanged], vec![Digest::from_bytes([1; 32]); other]].concat();
        let states = [with(69, 31), with(68, 32), with(100, 31), with(100, 32)];
        assert_eq!(states.map(|leaves| last.differs_from(&leaves)), [false, true, false, true]);
    }

    #[test]
    fn the_whole_snapshot_before_a_migration_does_not_delay_the_next_one() {
        let policy = SnapshotPolicy::new(100, pbft_message::ReplicaId(0), 4);
        let is_due = |was_in_memory, growth| LastSaved { was_in_memory, ..LastSaved::default() }.is_outgrown(policy, growth, 5000);
        assert_eq!([is_due(true, 99), is_due(true, 100), is_due(false, 4999), is_due(false, 5000)], [false, true, false, true]);
    }

    #[test]
    fn only_the_chunks_since_the_last_snapshot_count_as_growth() {
        assert_eq!(LastSaved { stored_bytes: 800, ..LastSaved::default() }.growth(1600), 100);
    }
}
