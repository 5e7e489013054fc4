//! Decides when a replica saves a snapshot to remove purged data from its disk (R39).
//!
//! A purge changes only the state. The data leaves the disk once a later snapshot has replaced the older ones, and the journal has been
//! compacted up to it.

use pbft_message::SequenceNumber;
use std::time::Duration;

/// The shortest pause after such a snapshot. The purges within a pause share the next one, so no client can keep the disk busy.
const MIN_PAUSE: Duration = Duration::from_secs(5);
/// The pause is also at least this many times as long as the snapshot took.
const PAUSE_FACTOR: u32 = 4;
/// The pause doubles while the journal is not compacted, but at most this often.
const MAX_DOUBLINGS: u32 = 6;

/// Tracks the purges whose data may still be in a snapshot or in the journal.
#[derive(Clone, Debug, Default)]
pub struct ErasurePolicy {
    /// No such purge is before this sequence number. Waiting for the last one instead would never end while a client keeps purging.
    first_pending: Option<SequenceNumber>,
    last_purge: SequenceNumber,
    /// The last snapshot that has replaced all older ones.
    replaced_at: SequenceNumber,
    /// The number of such snapshots since the journal last followed one.
    attempts: u32,
    paused_until: Duration,
}

impl ErasurePolicy {
    /// Records a purge at or before `sequence`. Repeating the call has no effect.
    pub fn record_purge(&mut self, sequence: SequenceNumber) {
        if sequence > self.last_purge {
            self.last_purge = sequence;
            self.first_pending.get_or_insert(sequence);
        }
    }

    /// Whether a snapshot or the journal may still hold purged data.
    pub const fn is_pending(&self) -> bool {
        self.first_pending.is_some()
    }

    /// The sequence number from which a stable state should be saved at monotonic time `now`, if any should.
    pub fn wanted_snapshot(&self, now: Duration) -> Option<SequenceNumber> {
        self.first_pending.filter(|_| now >= self.paused_until)
    }

    /// Whether a snapshot at `sequence` must replace all older ones.
    pub fn must_replace_older(&self, sequence: SequenceNumber) -> bool {
        self.first_pending.is_some_and(|first| first <= sequence)
    }

    /// Records that the snapshot at `sequence`, which `took` this long to save, has replaced all older ones.
    pub fn record_replacement(&mut self, now: Duration, sequence: SequenceNumber, took: Duration) {
        let pause = MIN_PAUSE.max(took.saturating_mul(PAUSE_FACTOR));
        let backoff = 2_u32.saturating_pow(self.attempts.min(MAX_DOUBLINGS));
        self.paused_until = now.saturating_add(pause.saturating_mul(backoff));
        self.attempts = self.attempts.saturating_add(1);
        self.replaced_at = sequence;
    }

    /// Records that the journal holds no batch up to `sequence`.
    pub fn record_compaction(&mut self, sequence: SequenceNumber) {
        let erased = sequence.min(self.replaced_at);
        if self.must_replace_older(erased) {
            self.first_pending = (self.last_purge > erased).then(|| erased.next());
            self.attempts = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of the first minute at which a snapshot is saved. Second `n` executes batch `n`, and makes the one before stable.
    fn snapshots(purges: impl Fn(u64) -> bool, took: u64, compacts_from: u64) -> Vec<u64> {
        let mut policy = ErasurePolicy::default();
        let mut saved = Vec::new();
        for second in 1..=60 {
            let (now, stable) = (Duration::from_secs(second), SequenceNumber(second).minus(1));
            if purges(second) {
                policy.record_purge(SequenceNumber(second));
            }
            if policy.wanted_snapshot(now).is_some_and(|wanted| wanted <= stable) {
                policy.record_replacement(now, stable, Duration::from_secs(took));
                policy.record_compaction(if second >= compacts_from { stable } else { SequenceNumber::GENESIS });
                saved.push(second);
            }
        }
        saved
    }

    #[test]
    fn r39_a_purge_causes_one_snapshot_as_soon_as_it_is_stable() {
        assert_eq!(snapshots(|second| second == 10, 0, 0), [11]);
        assert_eq!(snapshots(|second| [10, 11, 13, 40].contains(&second), 0, 0), [11, 16, 41]);
    }

    #[test]
    fn r39_endless_purges_neither_prevent_snapshots_nor_keep_the_disk_busy() {
        assert_eq!(snapshots(|_| true, 0, 0), Vec::from_iter((2..=60).step_by(5)));
        assert_eq!(snapshots(|_| true, 6, 0), [2, 26, 50]);
    }

    #[test]
    fn r39_a_snapshot_is_repeated_ever_later_until_the_journal_follows_it() {
        assert_eq!(snapshots(|second| second == 1, 0, u64::MAX), [2, 7, 17, 37]);
        assert_eq!(snapshots(|second| second == 1, 0, 10), [2, 7, 17]);
    }
}
