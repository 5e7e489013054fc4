use crate::checks::Invariant;
use crate::world::World;
use pbft_message::{Message, View};
use std::time::Duration;

/// More than agreement takes, a view change included, where nothing is lost.
pub const AGREEMENT_TIME: Duration = Duration::from_millis(120);
/// What was lost comes with the second status, in a cluster without work at the latest.
pub const RETRANSMIT_TIME: Duration = Duration::from_millis(750);
/// A client's first attempt has three quarters of this, or more, before it asks all replicas.
pub const CLIENT_RETRY: Duration = Duration::from_millis(300);
/// The primary shows that it lives this often.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// What was suspected while the faults went on may be withdrawn until then.
pub const SETTLING_TIME: Duration = Duration::from_millis(1200);

impl World {
    /// All is whole again, and soon as it was.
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

    pub(super) fn primary(&self) -> u32 {
        self.authenticator.genesis().primary(self.view_of(0)).0
    }

    pub(super) fn backups(&mut self) -> Vec<u32> {
        let primary = self.primary();
        let mut backups: Vec<u32> = (0..self.plan.replicas).filter(|id| *id != primary).collect();
        self.rng.shuffle(&mut backups);
        backups
    }

    /// A client sends a request.
    pub(super) fn submit_one(&mut self, client: u32) {
        self.clients[client as usize].remaining += 1;
        self.submit(client);
    }

    pub(super) fn honest_client(&mut self) -> u32 {
        let honest = self.plan.clients - self.plan.lying_clients;
        self.rng.below(u64::from(honest)) as u32
    }

    /// It reaches these only; all reach it.
    pub(super) fn restrict_client(&mut self, client: u32, to: &[u32]) {
        self.network.restrict_client(client, to, self.plan.replicas);
    }

    /// Those who answer say in which view they are (R2).
    pub(super) fn expect_answer(&mut self, client: u32, deadline: Duration, what: &str) {
        if !self.wait_for(deadline, Self::are_clients_done) {
            return self.checker.fail(Invariant::RequestsAreAnswered, || format!("a request {what} is not answered in time"));
        }
        let (believed, view) = (self.clients[client as usize].session.view(), self.highest_view());
        if believed != view {
            self.checker.fail(Invariant::AnswersAreRight, || {
                format!("client {client} has an answer of view {view}, and believes in view {believed}")
            });
        }
    }

    /// What goes wrong is nothing that a primary must be left for.
    pub(super) fn expect_no_suspicion(&mut self, before: u64, what: &str) {
        let suspicions = self.checker.suspicion_count() - before;
        if suspicions > 0 {
            self.checker.fail(Invariant::NoNeedlessViewChange, || format!("{what}, and {suspicions} suspicions or view changes"));
        }
    }

    /// Messages for which this is so do not reach whom they are sent to.
    pub(super) fn drop_messages(&mut self, is_dropped: impl Fn(u32, &Message) -> bool + 'static) {
        self.drop_filter = Some(Box::new(is_dropped));
    }

    /// Nobody hears a replica, nor it anybody.
    pub(super) fn isolate(&mut self, replica: u32) {
        let rest = (0..self.plan.replicas).filter(|other| *other != replica).collect();
        self.network.separate(&[vec![replica], rest]);
    }

    pub(super) fn backups_of(&self, primary: u32) -> Vec<u32> {
        (0..self.plan.replicas).filter(|id| *id != primary).collect()
    }

    /// How long these wait for their primary: the least and the most.
    pub fn timeouts(&self, processes: &[u32]) -> (Duration, Duration) {
        let timing = &self.plan.timing;
        let timeout = |process: &u32| {
            // A replica that was down counts what its journal tells it; then only the bounds are known.
            let exact = self.processes[*process as usize].incarnation == 1;
            let doublings = self.checker.attempts(*process).saturating_sub(1);
            let timeout = (timing.base_timeout * (1 << doublings)).min(timing.max_timeout);
            if exact { (timeout, timeout) } else { (timing.base_timeout, timing.max_timeout) }
        };
        let all: Vec<_> = processes.iter().map(timeout).collect();
        (all.iter().map(|both| both.0).min().unwrap_or_default(), all.iter().map(|both| both.1).max().unwrap_or_default())
    }

    /// All but `lost` enter a higher view by then.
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
