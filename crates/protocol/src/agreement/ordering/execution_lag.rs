//! Holds proposals back while execution lags (R19).
//!
//! A request waits for the execution of every batch before it. A limit on their number alone would let one client queue seconds of
//! work, so the time that they have already waited counts too.

use crate::agreement::replica::Replica;
use std::time::Duration;

/// The primary waits once the oldest unexecuted batch is older than the base timeout divided by this.
const MAX_AGE_DIVISOR: u32 = 20;

impl Replica {
    /// Whether the primary must wait for its executor. It may always propose while only one batch executes.
    pub(crate) fn is_execution_lagging(&self) -> bool {
        let (batches, age) = self.execution_lag();
        batches >= self.config.limits.execution_lag || (batches > 1 && age >= self.max_execution_age() && !self.is_proposal_due())
    }

    /// Whether the last proposal is half a timeout old. The pause may be the primary's alone, and backups that have nothing to execute
    /// would soon replace it.
    fn is_proposal_due(&self) -> bool {
        let pause = self.config.timing.base_timeout.checked_div(2).unwrap_or_default();
        let last = self.log.slot(self.proposer.next_sequence.minus(1));
        last.is_none_or(|last| self.now.monotonic >= last.accepted_at.saturating_add(pause))
    }

    /// Whether a correct primary may be waiting for its executor. A backup assumes so from half of the primary's limits on, because
    /// the primary's executor may be slower than its own.
    pub(crate) fn may_primary_wait_for_execution(&self) -> bool {
        let (batches, age) = self.execution_lag();
        batches >= self.config.limits.execution_lag.div_ceil(2)
            || (batches > 0 && age.saturating_mul(2) >= self.max_execution_age())
    }

    /// The number of batches that the executor has yet to finish, and the time since the first of them was committed. Batches that a
    /// state transfer holds back are not the executor's lag.
    fn execution_lag(&self) -> (u64, Duration) {
        let oldest = self.ordering.committed(self.ordering.executed.next());
        let age = oldest.map_or(Duration::ZERO, |oldest| self.now.monotonic.saturating_sub(oldest.at));
        (self.ordering.dispatched.above(self.ordering.executed), age)
    }

    fn max_execution_age(&self) -> Duration {
        self.config.timing.base_timeout.checked_div(MAX_AGE_DIVISOR).unwrap_or_default()
    }
}
