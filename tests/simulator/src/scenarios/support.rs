//! Time limits, network controls and assertions that the scripted scenarios share.

use crate::checks::Invariant;
use crate::world::World;
use pbft_message::{Message, View};
use std::time::Duration;

/// An upper bound on the time for agreement, including one view change, if no message is lost.
pub const AGREEMENT_TIME: Duration = Duration::from_millis(120);
/// The time in which a lost message is retransmitted: after two status messages at the latest, even in an idle cluster.
pub const RETRANSMIT_TIME: Duration = Duration::from_millis(750);
/// The time after which a client has retried with all replicas. Its first attempt lasts at least three quarters of this.
pub const CLIENT_RETRY: Duration = Duration::from_millis(300);
/// The interval between the primary's heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// The time that replicas need to settle after a fault.
pub const SETTLING_TIME: Duration = Duration::from_millis(1200);

impl World {
    /// Restores the network and checks that the cluster soon converges.
    pub(super) fn reconverge(&mut self) {
        self.network.restore_links();
        self.drop_filter = None;
        let soon = self.now + SETTLING_TIME * 2;
        if !self.wait_for(soon, |world| world.is_healthy() && world.have_converged() && world.are_clients_done()) {
            return self.fail_stuck(if !self.are_clients_done() {
                Invariant::RequestsAreAnswered
            } else if self.is_healthy() {
                Invariant::LaggardsCatchUp
            } else {
                Invariant::ViewsMeet
            });
        }
        self.settle();
    }

    /// Restarts an idle cluster, so that it has no wishes, strikes or doublings, and its next term is the longest.
    pub(super) fn reset_pacemakers(&mut self) {
        (0..self.replica_count()).for_each(|process| self.crash(process));
        self.run_until(self.now + SETTLING_TIME);
        self.reconverge();
    }

    /// Asks a replica to shut down, and returns whether it may stop now.
    pub(super) fn has_handed_over(&mut self, process: u32) -> bool {
        let node = &mut self.processes[process as usize];
        let now = node.now(self.now);
        let is_over = node.running.as_mut().is_none_or(|running| running.replica.hand_over(now));
        self.drain_effects(process);
        is_over
    }

    pub(super) fn primary(&self) -> u32 {
        self.members().primary(self.view_of(0)).0
    }

    /// The current backups, in random order.
    pub(super) fn backups(&mut self) -> Vec<u32> {
        let primary = self.primary();
        let mut backups: Vec<u32> = (0..self.replica_count()).filter(|id| *id != primary).collect();
        self.rng.shuffle(&mut backups);
        backups
    }

    /// Makes a client submit one request.
    pub fn submit_one(&mut self, client: u32) {
        self.clients[client as usize].remaining += 1;
        self.submit(client);
    }

    pub(super) fn honest_client(&mut self) -> u32 {
        let honest = self.plan.clients - self.plan.lying_clients;
        self.rng.below(u64::from(honest)) as u32
    }

    /// Lets a client's requests reach only the replicas in `to`.
    pub(super) fn restrict_client(&mut self, client: u32, to: &[u32]) {
        self.network.restrict_client(client, to, self.processes.len() as u32);
    }

    /// Checks that all requests are answered by the deadline, and that the replies told the client the current view (R2).
    pub(super) fn expect_answer(&mut self, client: u32, deadline: Duration, what: &str) {
        if !self.wait_for(deadline, Self::are_clients_done) {
            return self.verdict.fail(Invariant::RequestsAreAnswered, || format!("a request {what} was not answered in time"));
        }
        let (believed, view) = (self.clients[client as usize].session.view(), self.highest_view());
        if believed != view {
            self.verdict.fail(Invariant::AnswersAreRight, || {
                format!("client {client} was answered in view {view}, but assumes view {believed}")
            });
        }
    }

    /// Checks that no replica has suspected the primary since the suspicion count was `before`.
    pub(super) fn expect_no_suspicion(&mut self, before: u64, what: &str) {
        let suspicions = self.checker().suspicion_count() - before;
        if suspicions > 0 {
            self.verdict
                .fail(Invariant::NoNeedlessViewChange, || format!("{what}, which caused {suspicions} suspicions or view changes"));
        }
    }

    /// Drops the messages for which the predicate, given the recipient and the message, returns true.
    pub(super) fn drop_messages(&mut self, is_dropped: impl Fn(u32, &Message) -> bool + 'static) {
        self.drop_filter = Some(Box::new(is_dropped));
    }

    /// The number of replicas in the newest epoch.
    pub fn replica_count(&self) -> u32 {
        self.members().replica_count() as u32
    }

    pub(super) fn backups_of(&self, primary: u32) -> Vec<u32> {
        (0..self.replica_count()).filter(|id| *id != primary).collect()
    }

    /// Checks that all replicas except `lost` enter the same view above `view` by the deadline.
    pub(super) fn expect_view_change(&mut self, view: View, lost: u32, deadline: Duration) -> bool {
        let left = self.wait_for(deadline, |world| {
            let others = world.backups_of(lost);
            let met = others.iter().all(|other| world.view_of(*other) == world.view_of(others[0]));
            met && world.view_of(others[0]) > view && others.iter().all(|other| world.is_active(*other))
        });
        if !left {
            self.fail_stuck(Invariant::SilentPrimariesAreLeft);
        }
        left
    }

    pub(super) fn is_active(&self, process: u32) -> bool {
        self.processes[process as usize].running.as_ref().is_some_and(|running| running.replica.is_active())
    }
}
