//! Detecting a late or silent primary: request deadlines, heartbeats and the catch-up grace period (R10).

use super::state::{CatchUpGrace, Suspicion};
use crate::agreement::effects::Action;
use crate::agreement::reason::Reason;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Message, ReplicaId, View};
use std::time::Duration;

impl Replica {
    /// The time at which the oldest watched request makes this backup suspect the primary. `None` if it already does.
    pub(crate) fn watched_deadline(&self) -> Option<Duration> {
        let exempt = !self.is_voting() || self.view_changes.suspicion.is_some() || self.timers.runs(Timer::CatchUp);
        if !self.active || self.is_primary() || exempt {
            return None;
        }
        self.request_deadline()
    }

    /// Suspects the primary for a missed deadline, unless this replica lags: then it first gets a grace period to catch up. It
    /// gets one per view, and more while the cluster advances under this primary and it is still catching up (R10).
    pub(crate) fn on_primary_late(&mut self, reason: Reason) {
        let is_below_stable = self.ordering.frontier < self.log.low();
        let lags = is_below_stable || self.is_behind() || self.ordering.transferring.is_some();
        let newest = self.ordering.newest().max(self.log.low());
        if lags && self.view_changes.grace.is_none_or(|before| before.newest < newest && self.is_still_catching_up(before)) {
            self.view_changes.grace = Some(CatchUpGrace { at: self.now.monotonic, newest, others: self.others_executed() });
            let deadline = self.now.monotonic.saturating_add(self.timeout());
            self.timers.set(Timer::CatchUp, deadline);
            self.timers.set(Timer::Status, self.now.monotonic);
            if !self.is_primary() {
                self.timers.set_if_idle(Timer::PrimaryAlive, deadline);
            }
            if !self.view_changes.outstanding.is_empty() {
                self.timers.set_if_idle(Timer::Reproposed, deadline);
            }
            return;
        }
        self.suspect(Suspicion::Late(reason));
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
        self.may_primary_wait_for_execution() && self.log.slots().all(|(_, slot)| slot.accepted_at <= since)
    }

    pub(crate) fn send_heartbeat(&mut self) {
        if !self.is_active_primary() || !self.is_voting() {
            return;
        }
        self.proposer.heartbeat = self.proposer.heartbeat.saturating_add(1);
        let heartbeat = Message::Heartbeat { view: self.view, counter: self.proposer.heartbeat };
        self.output.at_once(Action::Broadcast(heartbeat));
        self.timers.set(Timer::Heartbeat, self.now.monotonic.saturating_add(self.config.timing.heartbeat));
    }

    pub(crate) fn on_heartbeat(&mut self, from: ReplicaId, view: View, counter: u64) -> Result<(), Rejection> {
        if view != self.view || !self.active {
            return Err(Rejection::WrongView);
        }
        if from != self.primary() {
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
        if self.active && !self.is_primary() {
            self.timers.set(Timer::PrimaryAlive, self.now.monotonic.saturating_add(self.timeout()));
        }
    }

    /// Retransmits SUSPECT or VIEW-CHANGE, or withdraws the suspicion if nothing is late any more (R10).
    pub(crate) fn on_resend_timeout(&mut self) {
        if !self.active {
            if let Some(own) = self.view_changes.received.get(&self.id()).filter(|own| own.view == self.view) {
                self.output.at_once(Action::Broadcast(Message::ViewChange((**own).clone())));
            }
            self.timers.set(Timer::Resend, self.resend_deadline());
            return;
        }
        let Some(suspicion) = self.view_changes.suspicion else { return };
        if matches!(suspicion, Suspicion::Late(_)) && !self.is_anything_late() {
            self.view_changes.suspicion = None;
            return;
        }
        self.output.at_once(Action::Broadcast(Message::Suspect { view: self.view }));
        self.timers.set(Timer::Resend, self.resend_deadline());
    }

    fn is_anything_late(&self) -> bool {
        let now = self.now.monotonic;
        let request = self.request_deadline().is_some_and(|deadline| deadline <= now);
        // These two timers stay unset after they expire, until the awaited event sets them again.
        let silent = !self.timers.runs(Timer::PrimaryAlive);
        let reproposed = !self.view_changes.outstanding.is_empty() && !self.timers.runs(Timer::Reproposed);
        request || silent || reproposed || (self.monitor.is_slow() && !self.is_idle())
    }
}
