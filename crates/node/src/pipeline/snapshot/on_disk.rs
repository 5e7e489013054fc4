//! Decides when a state that is kept on disk needs a snapshot although its journal is short.

use pbft_crypto::Digest;
use pbft_replica::SnapshotPolicy;
use pbft_storage::ChunkCounts;
use std::sync::Arc;

/// An idle replica saves its state once this many chunks have changed. That frees the files of the replaced ones, which cleaning
/// produces without much growth of the journal.
const IDLE_CHANGED_CHUNKS: usize = 32;
/// This many bytes of new chunks count as one byte of journal. A small request can rewrite a large value, and a restart would have to
/// repeat that work.
const STORED_BYTES_DIVISOR: u64 = 8;
/// A read from a file counts as this many bytes of journal. Such reads take most of the time of replaying small, scattered writes.
const BYTES_PER_READ: u64 = 1024;

/// The state at the last snapshot.
#[derive(Debug, Default)]
pub struct LastSaved {
    /// The digests of the service's chunks.
    pub leaves: Arc<Vec<Digest>>,
    /// The chunk files' figures at that time.
    pub counts: ChunkCounts,
    /// The service's total of costly work at that time.
    pub work: u64,
    /// Whether the state was in memory. Its size then says nothing about the cost of a snapshot on disk.
    pub was_in_memory: bool,
}

impl LastSaved {
    /// The growth of the journal that is worth as much as the chunks that were created or read since.
    pub fn growth(&self, now: &ChunkCounts) -> u64 {
        let created = now.stored_bytes.saturating_sub(self.counts.stored_bytes) / STORED_BYTES_DIVISOR;
        created.max(now.cache_misses.saturating_sub(self.counts.cache_misses).saturating_mul(BYTES_PER_READ))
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
    fn only_the_chunks_and_reads_since_the_last_snapshot_count_as_growth() {
        let counts = |stored_bytes, cache_misses| {
            let mut counts = ChunkCounts::default();
            (counts.stored_bytes, counts.cache_misses) = (stored_bytes, cache_misses);
            counts
        };
        let last = LastSaved { counts: counts(800, 5), ..LastSaved::default() };
        assert_eq!([last.growth(&counts(1600, 5)), last.growth(&counts(1600, 7))], [100, 2048]);
    }
}
