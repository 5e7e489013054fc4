//! The times that scenarios allow for the replicas' adaptive timeouts, and the checks of those timeouts (R10, R18).

use super::support::SETTLING_TIME;
use crate::checks::Invariant;
use crate::world::World;
use pbft_message::{Epoch, Message, TimeoutCause};
use pbft_protocol::agreement::Replica;
use std::time::Duration;

/// The longest term of a small cluster, in patiences.
const LONGEST_TERM: u32 = 6;
/// This many patiences without strain undo one doubling.
const CALM_PERIOD: u32 = 8;
/// Without rotation, a primary may strain its backups for this many patiences.
const STRAINED_TERM: u32 = 360;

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

    /// The longest time for which a small request or a new-view is awaited: P.
    pub(super) fn patience(&self) -> Duration {
        self.highest_timeout() * 2
    }

    /// The longest term, without its wait for a checkpoint.
    pub fn term(&self) -> Duration {
        self.patience() * LONGEST_TERM.max(self.plan.replicas - 1)
    }

    /// The time after which the backups leave a primary that sends heartbeats, but lets some work wait.
    pub fn term_limit(&self) -> Duration {
        self.term() * 9 / 8
    }

    /// The time after which the replicas follow a peer that has left their view alone: a term, or without rotation the view's old age.
    pub(super) fn follow_time(&self) -> Duration {
        let old_age = if self.checker().rotates() { Duration::ZERO } else { self.patience() * STRAINED_TERM };
        old_age + self.term_limit()
    }

    /// In an epoch without rotation, lets an idle view reach the age at which a slow primary loses it.
    pub(super) fn age_view(&mut self) {
        if !self.checker().rotates() {
            self.run_until(self.now + self.patience() * STRAINED_TERM);
        }
    }

    /// Checks that a timeout has doubled at most once in a quorum of views.
    pub fn expect_timeout_fits(&self, process: u32, replica: &Replica) {
        let timing = &self.plan.timing;
        let views: u64 = self.checkers.0.iter().map(|checker| checker.highest_view().0 - checker.chain().first_view().0).sum();
        // An earlier epoch may have had a smaller quorum.
        let quorum = if replica.chain().epoch() == Epoch(0) { replica.chain().head().amended().quorum() as u64 } else { 3 };
        let factor = 1 << doublings(replica);
        let timeout = replica.progress().timeout;
        let is_earned = u64::from(doublings(replica)) <= views / quorum;
        let is_in_range = (timing.base_timeout * factor..=timing.max_timeout * factor).contains(&timeout);
        self.verdict.expect(is_earned && is_in_range, Invariant::TimeOutsFit, || {
            format!("replica {process} has a timeout of {timeout:?} after {views} views")
        });
    }

    /// Checks that the timeout doubles while no view starts, stays for a while after one does, and then falls.
    pub(super) fn lost_new_views(&mut self) {
        let base = self.plan.timing.base_timeout;
        // One of the views may be the replica's own, and f may be skipped.
        let failed_views = (self.members().quorum() + self.members().max_faulty()) as u32 + 2;
        let target = self.view_of(0).0 + u64::from(failed_views);
        self.drop_messages(|_, message| matches!(message, Message::NewView(_)));
        self.has_handed_over(self.primary());
        self.wait_for(self.now + self.highest_timeout() * 8 * failed_views, |world| world.highest_view().0 >= target);
        self.drop_filter = None;
        self.run_until(self.now + SETTLING_TIME);
        let raised = self.highest_timeout();
        self.verdict.expect(raised >= base * 2, Invariant::TimeOutsFit, || {
            format!("the timeout is {raised:?} after {failed_views} failed views")
        });
        let has_fallen = self.wait_for(self.now + self.patience() * CALM_PERIOD * 2, |world| world.highest_timeout() < raised);
        self.verdict.expect(has_fallen, Invariant::TimeOutsFit, || format!("the timeout of an idle cluster stays at {raised:?}"));
    }
}

fn doublings(replica: &Replica) -> u32 {
    let count = |cause: &TimeoutCause| if let TimeoutCause::ViewChanges(doublings) = cause { *doublings } else { 0 };
    replica.timeout_report().causes.iter().map(count).sum()
}
