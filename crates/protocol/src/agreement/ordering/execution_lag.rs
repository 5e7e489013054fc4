//! Holds proposals back while execution lags (R19).
//!
//! A request waits for the execution of every batch before it. A limit on their number alone would let one client queue seconds of
//! work, so the time that they have already waited counts too. That reacts only once a queue exists. After a slow batch, the primary
//! therefore expects more of them, and keeps the next batches few and small.

use super::bulk::OPERATION_WEIGHT;
use super::propose::Primary;
use super::state::{LARGE_BATCH_DIVISOR, LARGE_BATCH_OPERATIONS};
use crate::agreement::context::Context;
use crate::agreement::requests::pool::BatchLimits;
use pbft_message::SequenceNumber;
use std::time::Duration;

/// The primary waits once the oldest unexecuted batch is older than the base timeout divided by this.
const MAX_AGE_DIVISOR: u32 = 20;
/// The number of batches for which execution counts as slow after one has taken that long.
const SLOW_BATCHES: u64 = 16;
/// A batch that has this many operations gives no client a second turn. One client could otherwise put a hundred thousand into it.
const FULL_BATCH_OPERATIONS: usize = 2 * LARGE_BATCH_OPERATIONS;

impl Primary<'_> {
    /// Records whether a batch that has just been executed was slow. The hashing at a checkpoint says nothing about later batches.
    pub fn measure_execution(&mut self, sequence: SequenceNumber, is_checkpoint: bool) {
        if !self.context.is_active_primary() || self.ordering.committed(sequence).is_none() {
            return;
        }
        let took = self.context.now.monotonic.saturating_sub(self.times.committed_at(sequence).max(self.proposer.pace.finished_at));
        self.proposer.pace.finished_at = self.context.now.monotonic;
        if took >= max_execution_age(self.context) && !is_checkpoint {
            self.proposer.pace.slow_until = sequence.plus(SLOW_BATCHES);
        }
    }

    fn is_execution_slow(&self) -> bool {
        self.ordering.executed < self.proposer.pace.slow_until
    }

    /// The limits on the next batch. While execution is slow, it stops growing once it is large.
    pub fn batch_limits(&self) -> BatchLimits {
        let (max_requests, max_bytes) = (self.context.config.limits.batch_requests, self.context.parameters().max_batch_bytes);
        let (full_operations, full_bytes) = if self.is_execution_slow() {
            (LARGE_BATCH_OPERATIONS, max_bytes.div_ceil(LARGE_BATCH_DIVISOR))
        } else {
            (FULL_BATCH_OPERATIONS, max_bytes)
        };
        let full_weight = self.proposer.bulk.0.full_weight(self.context.now.monotonic, self.ordering.executed);
        let full_operations = full_operations.min(full_weight / OPERATION_WEIGHT);
        BatchLimits { max_requests, max_bytes, full_operations, full_bytes: full_bytes.min(full_weight) }
    }

    /// Whether the primary must wait for its executor. It may always propose while only one batch executes.
    pub fn is_execution_lagging(&self) -> bool {
        // Batches that a state transfer holds back are not the executor's lag.
        let batches = self.ordering.dispatched().above(self.ordering.executed);
        let age = self.oldest_unexecuted_age();
        let unexecuted = self.last_proposed().above(self.ordering.executed);
        let has_queue = unexecuted > 1 && (age >= max_execution_age(self.context) || self.is_execution_slow());
        batches >= self.context.config.limits.execution_lag || (has_queue && !self.is_proposal_due())
    }

    /// The time since the next batch to execute was committed.
    fn oldest_unexecuted_age(&self) -> Duration {
        let Some(oldest) = self.ordering.committed(self.ordering.executed.next()) else { return Duration::ZERO };
        self.context.now.monotonic.saturating_sub(self.times.committed_at(oldest.sequence))
    }

    /// Whether the last proposal is half a timeout old. The pause may be the primary's alone, and backups that have nothing to execute
    /// would soon replace it.
    fn is_proposal_due(&self) -> bool {
        let pause = self.context.config.timing.base_timeout.checked_div(2).unwrap_or_default();
        self.last_proposed_at().is_none_or(|at| self.context.now.monotonic >= at.saturating_add(pause))
    }
}

fn max_execution_age(context: &Context) -> Duration {
    context.config.timing.base_timeout.checked_div(MAX_AGE_DIVISOR).unwrap_or_default()
}
