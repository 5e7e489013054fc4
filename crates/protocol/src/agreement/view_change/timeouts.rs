//! Suspecting a late, silent or slow primary: request deadlines, heartbeats and the catch-up grace period (R10, R18).

use super::state::{CatchUpGrace, Suspicion};
use crate::agreement::effects::Action;
use crate::agreement::ordering::execution_lag::may_primary_wait_for_execution;
use crate::agreement::reason::Reason;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Message, ReplicaId, SequenceNumber, View};
use std::time::Duration;

impl Replica {
    /// Suspects the primary for a missed deadline, unless this replica lags: then it first gets a grace period to catch up. It
    /// gets one per view, and more while the cluster advances under this primary and it is still catching up (R10).
    pub(crate) fn on_primary_late(&mut self, reason: Reason) {
        let is_below_stable = self.ordering.frontier < self.log.low();
        let lags =
            is_below_stable || self.peers.are_ahead(self.log.low(), self.context.genesis()) || self.ordering.transferring.is_some();
        let newest = self.ordering.newest().max(self.log.low());
        if lags && self.view_changes.grace.is_none_or(|before| before.newest < newest && self.is_still_catching_up(before)) {
            self.view_changes.grace =
                Some(CatchUpGrace { at: self.context.now.monotonic, newest, others: self.peers.executed(self.context.genesis()) });
            let deadline = self.context.now.monotonic.saturating_add(self.context.timeout());
            self.timers.set(Timer::CatchUp, deadline);
            self.timers.set(Timer::Status, self.context.now.monotonic);
            if !self.context.is_primary() {
                self.timers.set_if_idle(Timer::PrimaryAlive, deadline);
            }
            if !self.view_changes.outstanding.is_empty() {
                self.timers.set_if_idle(Timer::Reproposed, deadline);
            }
            return;
        }
        self.view_changer().suspect(Suspicion::Late(reason));
    }

    /// Whether the late request began waiting after the last grace period started, or the gap known then is still open. Without
    /// this check, a primary that keeps backups slightly behind could censor a request for ever.
    fn is_still_catching_up(&self, before: CatchUpGrace) -> bool {
        let is_recent = self.requests.watched_since().is_some_and(|since| since > before.at);
        is_recent || self.ordering.transferring.is_some() || self.ordering.frontier < before.others.max(before.newest)
    }

    /// Whether execution lags and no proposal was accepted after `since`. A correct primary waits for execution, and a slow
    /// service is not its fault (R10).
    pub(crate) fn waits_for_execution(&self, since: Duration) -> bool {
        may_primary_wait_for_execution(&self.context, &self.ordering) && self.log.slots().all(|(_, slot)| slot.accepted_at <= since)
    }

    pub(crate) fn on_heartbeat(&mut self, from: ReplicaId, view: View, counter: u64) -> Result<(), Rejection> {
        if view != self.context.view || !self.context.active {
            return Err(Rejection::WrongView);
        }
        if from != self.context.primary() {
            return Err(Rejection::NotPrimary);
        }
        let Some(peer) = self.peers.get_mut(&from) else { return Err(Rejection::NotPrimary) };
        if counter <= peer.heartbeat {
            return Err(Rejection::Stale);
        }
        peer.heartbeat = counter;
        self.reset_primary_timer();
        Ok(())
    }

    /// Restarts the timer that detects a silent primary.
    pub(crate) fn reset_primary_timer(&mut self) {
        if self.context.active && !self.context.is_primary() {
            self.timers.set(Timer::PrimaryAlive, self.context.now.monotonic.saturating_add(self.context.timeout()));
        }
    }

    /// Retransmits SUSPECT or VIEW-CHANGE, or withdraws the suspicion if nothing is late any more (R10).
    pub(crate) fn on_resend_timeout(&mut self) {
        if !self.context.active {
            if let Some(own) = self.view_changes.received.get(&self.context.id()).filter(|own| own.view == self.context.view) {
                self.output.at_once(Action::Broadcast(Message::ViewChange((**own).clone())));
            }
            self.view_changer().schedule_resend();
            return;
        }
        let Some(suspicion) = self.view_changes.suspicion else { return };
        if matches!(suspicion, Suspicion::Late(_)) && !self.is_anything_late() {
            self.view_changes.suspicion = None;
            return;
        }
        self.output.at_once(Action::Broadcast(Message::Suspect { view: self.context.view }));
        self.view_changer().schedule_resend();
    }

    fn is_anything_late(&self) -> bool {
        let now = self.context.now.monotonic;
        let request = self.deadlines().request_deadline().is_some_and(|deadline| deadline <= now);
        // These two timers stay unset after they expire, until the awaited event sets them again.
        let silent = !self.timers.runs(Timer::PrimaryAlive);
        let reproposed = !self.view_changes.outstanding.is_empty() && !self.timers.runs(Timer::Reproposed);
        request || silent || reproposed || (self.monitor.is_slow() && !self.is_idle())
    }

    /// Suspects the primary for uncommitted re-proposals, unless their bodies may still be in transit.
    pub(crate) fn on_reproposal_timeout(&mut self) {
        let deadline = self.deadlines().deadline_for_wait(self.monitor.began);
        if deadline > self.context.now.monotonic && !self.flights.excused(self.monitor.began, self.context.now.monotonic).is_zero()
        {
            return self.timers.set(Timer::Reproposed, deadline);
        }
        self.on_primary_late(Reason::LateReproposal);
    }

    /// Runs at every poll: suspects a primary that leaves the cluster idle, and starts a probe when one is due (R18).
    pub(crate) fn monitor_primary(&mut self) {
        if self.prober().track_idle_time() {
            self.on_primary_late(Reason::SlowPrimary);
        }
        self.monitor.probe.take_if(|probe| !self.requests.is_unproposed(probe.client, probe.timestamp));
        if self.deadlines().probe_deadline().is_some_and(|deadline| deadline <= self.context.now.monotonic) {
            self.prober().start_probe();
        }
    }

    /// Suspects a primary whose proposals come late or pass over the probe (R18).
    pub(crate) fn measure_proposal(&mut self, sequence: SequenceNumber) {
        if !self.prober().is_conclusive(sequence) {
            return;
        }
        let tolerance = self.monitor.tolerance(self.context.timeout());
        if self.prober().judge_proposal(sequence, tolerance) {
            self.on_primary_late(Reason::SlowPrimary);
        }
        self.prober().repeat_probe(tolerance);
    }
}
