//! The primary's state for batching, and the committed batches that a replica keeps.

use super::bulk::BulkPacer;
use super::idle::IdleDelay;
use crate::agreement::requests::delays::NotCompared;
use crate::agreement::rules::execute::Ordering;
use pbft_message::SequenceNumber;
use std::time::Duration;

/// A batch is large if it reaches the maximum size divided by this.
pub(crate) const LARGE_BATCH_DIVISOR: usize = 4;
/// A batch that has this many operations may deny a client its second turn (R19).
pub(crate) const LARGE_BATCH_OPERATIONS: usize = 1024;

/// The counters that a replica uses as primary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proposer {
    /// The counter in the last heartbeat sent.
    pub heartbeat: u64,
    /// The last null request of a burst of padding that did not reach the checkpoint.
    pub padding_paused_at: Option<SequenceNumber>,
    /// The time at which waiting requests may get a further batch, if they wait for that.
    pub next_batch_at: Option<Duration>,
    pub(super) idle: IdleDelay,
    pub(super) pace: ExecutionPace,
    pub(super) bulk: NotCompared<BulkPacer>,
}

impl Ordering {
    /// Whether `sequence` is the next one to execute, once a running state transfer has ended.
    pub fn is_executed_next(&self, sequence: SequenceNumber) -> bool {
        sequence == self.executed_or_fetching().next()
    }

    /// The lowest sequence number from which all committed batches up to the frontier are still held.
    pub fn oldest_served(&self) -> SequenceNumber {
        let mut oldest = self.frontier.next();
        let held = self.committed_above(SequenceNumber::GENESIS).rev().map(|certificate| certificate.sequence);
        for sequence in held.skip_while(|sequence| *sequence > self.frontier) {
            if sequence.next() != oldest {
                break;
            }
            oldest = sequence;
        }
        oldest
    }

    /// Drops stable certificates more than a window above the frontier: a replica that far behind fetches a state instead.
    /// Otherwise a replica that receives commits but cannot fetch bodies would accumulate certificates without limit (R19).
    pub(super) fn prune_out_of_reach(&mut self, low: SequenceNumber, window: u64) {
        let reach = self.frontier.plus(window);
        self.retain(|certificate| certificate.sequence <= reach || certificate.sequence > low);
    }

    /// Drops the certificates that are executed and at or below `settled`.
    pub(super) fn prune_through(&mut self, settled: SequenceNumber) {
        let last = settled.min(self.executed_or_fetching());
        self.retain(|certificate| certificate.sequence > last);
    }
}

/// The primary's record of its executor's speed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ExecutionPace {
    /// The time at which the last batch was finished.
    pub finished_at: Duration,
    /// Execution counts as slow until this sequence number is executed.
    pub slow_until: SequenceNumber,
}
