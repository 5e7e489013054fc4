//! Checks that, once the faults have stopped, leases expire, watches catch up and unordered reads succeed (R21, R25, R26).

use crate::checks::Invariant;
use crate::world::{TICK, World};
use std::time::Duration;

/// The longest time to live that a contender asks for.
const MAX_TTL: Duration = Duration::from_secs(4);
/// The largest difference between the wall clocks of two replicas.
const MAX_SKEW: Duration = Duration::from_secs(6);
/// The time in which an idle cluster answers a read, including one that was still open.
const READ_TIME: Duration = Duration::from_secs(1);

impl World {
    /// Checks that all leases expire and all watches catch up, after the gateways have stopped working.
    pub(super) fn expect_store_settles(&mut self) {
        // A primary whose time is ahead postpones a deadline, and then makes the lease seem overdue, which earns one grace. Replacing
        // primaries that censor the reports takes the rest.
        let limit = 2 * (MAX_TTL + self.plan.timing.clock_drift + MAX_SKEW) + self.time_limit();
        if !self.wait_for(self.now + limit, |world| !world.history.reference.store.has_leases()) {
            return self.fail_stuck(Invariant::LeasesExpire);
        }
        let lagging = |world: &Self| world.gateways.lagging_watch(world.history.reference.store.model.revision());
        if self.history.reference.store.model.version() >= 2
            && !self.wait_for(self.now + self.time_limit(), |world| lagging(world).is_none())
        {
            self.verdict.fail(Invariant::WatchesAreExact, || format!("a watch stays at revision {:?}", lagging(self)));
        }
        if !self.wait_for(self.now + self.time_limit(), |world| !world.gateways.are_fetching()) {
            self.verdict.fail(Invariant::RequestsAreAnswered, || "a fetch has no outcome".to_owned());
        }
        self.gateways.stop();
    }

    /// Checks that a converged cluster answers an unordered read. A lying primary may prevent that, as R21 allows.
    pub(super) fn expect_read_succeeds(&mut self) {
        let can_answer = self.processes.iter().all(|process| process.outbound.is_none());
        if !self.plan.activities.has_queries || self.plan.activities.has_accounts || !can_answer || self.network.is_slow() {
            return;
        }
        self.network.restore_client(0);
        let (before, end) = (self.clients[0].reads_accepted, self.now + READ_TIME);
        while self.clients[0].reads_accepted == before && self.now < end {
            self.start_read(0);
            self.run_until(self.now + TICK);
        }
        if self.clients[0].reads_accepted == before {
            self.verdict.fail(Invariant::RequestsAreAnswered, || "no unordered read succeeds in a converged cluster".to_owned());
        }
    }
}
