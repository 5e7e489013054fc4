//! The times that scenarios allow for the replicas' adaptive timeouts, and the checks of those timeouts (R10, R18).

use super::support::{AGREEMENT_TIME, SETTLING_TIME};
use crate::checks::Invariant;
use crate::world::World;
use pbft_message::{Epoch, TimeoutCause};
use pbft_protocol::agreement::Replica;
use std::time::Duration;

/// The longest hold, in base timeouts.
const MAX_HOLD: u32 = 2048;

impl World {
    /// The lowest and the highest timeout that these processes can have until their next view change.
    pub(super) fn timeouts(&self, processes: &[u32]) -> (Duration, Duration) {
        let base = self.plan.timing.base_timeout;
        let replicas = || processes.iter().filter_map(|process| self.processes[*process as usize].replica());
        let lowest = replicas().map(|replica| if replica.is_active() { base } else { base * (1 << doublings(replica)) }).min();
        let highest = replicas().map(|replica| replica.progress().timeout).max();
        (lowest.unwrap_or(base), highest.unwrap_or(base))
    }

    pub(super) fn highest_timeout(&self) -> Duration {
        self.timeouts(&Vec::from_iter(0..self.processes.len() as u32)).1
    }

    /// The time after which these backups suspect a primary that sends heartbeats but commits nothing.
    pub(super) fn stall_limit(&self, backups: &[u32]) -> Duration {
        let timeout = self.timeouts(backups).1;
        let slots = self.members().parameters.checkpoint_interval as u32;
        timeout + timeout / 8 + timeout * slots / 128
    }

    /// The time in which the others move up to a replica that waits alone in the next view.
    pub(super) fn follow_time(&self) -> Duration {
        self.plan.timing.base_timeout * MAX_HOLD + self.time_limit()
    }

    /// Lets an idle cluster forget the delays that earlier faults have caused.
    pub(super) fn drain_debts(&mut self) {
        let max_debt = self.highest_timeout() * 2 + AGREEMENT_TIME;
        self.run_until(self.now + max_debt * 4 * self.replica_count());
    }

    /// Checks that a timeout has doubled at most once in f + 1 view changes.
    pub fn expect_timeout_fits(&self, process: u32, replica: &Replica) {
        let timing = &self.plan.timing;
        // An earlier epoch may have had a lower f.
        let views = if replica.chain().epoch() == Epoch(0) { replica.chain().head().amended().weak_quorum() as u64 } else { 2 };
        let factor = 1 << doublings(replica);
        let timeout = replica.progress().timeout;
        let is_earned = u64::from(doublings(replica)) <= replica.view_change_count() / views;
        let is_in_range = (timing.base_timeout * factor..=timing.max_timeout * factor).contains(&timeout);
        self.verdict.expect(is_earned && is_in_range, Invariant::TimeOutsFit, || {
            format!("replica {process} has a timeout of {timeout:?} after {} view changes", replica.view_change_count())
        });
    }

    /// Checks that the timeout doubles while no view starts, stays for a while after one does, and then falls.
    pub(super) fn lost_new_views(&mut self) {
        let base = self.plan.timing.base_timeout;
        let failed_views = self.members().weak_quorum() as u32 + 2;
        let target = self.view_of(0).0 + u64::from(failed_views);
        self.drop_messages(|_, message| matches!(message.name(), "new-view" | "heartbeat"));
        self.wait_for(self.now + self.highest_timeout() * 8 * failed_views, |world| world.highest_view().0 >= target);
        self.drop_filter = None;
        self.run_until(self.now + SETTLING_TIME);
        let raised = self.highest_timeout();
        self.verdict.expect(raised >= base * 2, Invariant::TimeOutsFit, || {
            format!("the timeout is {raised:?} after {failed_views} failed views")
        });
        // The replica with the shortest timeout may have run ahead.
        self.wait_for(self.now + self.follow_time(), Self::is_healthy);
        let has_fallen = self.wait_for(self.now + self.follow_time(), |world| world.highest_timeout() < raised);
        self.verdict.expect(has_fallen, Invariant::TimeOutsFit, || format!("the timeout of an idle cluster stays at {raised:?}"));
    }
}

fn doublings(replica: &Replica) -> u32 {
    let count = |cause: &TimeoutCause| if let TimeoutCause::ViewChanges(doublings) = cause { *doublings } else { 0 };
    replica.timeout_report().causes.iter().map(count).sum()
}
