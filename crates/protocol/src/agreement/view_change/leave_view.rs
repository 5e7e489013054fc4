//! Consulting the pacemaker, and leaving a view (R10, R11).

use crate::Now;
use crate::agreement::effects::{Action, Event};
use crate::agreement::liveness::pacemaker::Work;
use crate::agreement::reason::Reason;
use crate::agreement::replica::Replica;
use crate::agreement::timers::{Timer, fraction, micros, multiple};
use pbft_message::{Message, View};
use std::time::Duration;

impl Replica {
    /// Makes this replica ask to be skipped as the primary, and resign early if it becomes that anyway.
    #[doc(hidden)]
    pub fn decline_to_lead(&mut self) {
        self.pacemaker.declines = true;
    }

    /// Prepares for shutdown: a primary leaves its view now, so that the backups need not wait for a timeout (R10).
    /// Returns false while the others still need this replica, because a view change is in progress.
    pub fn hand_over(&mut self, now: Now) -> bool {
        self.context.now = now;
        if self.context.is_active_primary() {
            self.resign(Reason::HandedOver);
        } else if !self.pacemaker.declines {
            // Its turn may come before the others notice that it is silent.
            self.decline_to_lead();
            self.send_pace();
        }
        self.context.is_active() || !self.context.is_voting()
    }

    pub(crate) fn restart_pacemaker(&mut self) {
        self.pacemaker.convicted = self.accuser().convicted();
        self.pacemaker.restart(&self.context, self.ordering.frontier);
    }

    /// Runs at every poll: tells the pacemaker what waits, and carries out its decision.
    pub(crate) fn keep_pace(&mut self) {
        let now = self.context.now.monotonic;
        self.context.local_delays.update(now, self.output.last_awaited(), &self.context.config.timing);
        if !self.context.is_voting() {
            return;
        }
        let work = self.work();
        let decision = self.pacemaker.decide(&mut self.context, work);
        self.timers.set_if_ahead(Timer::Pace, decision.deadline, now);
        let is_resigning = matches!(decision.departure, Some((_, Reason::Declined))) && self.context.is_primary();
        if decision.is_wish_new && !is_resigning {
            self.send_pace();
            self.timers.set_at_most(Timer::Resend, now.saturating_add(self.context.config.timing.resend));
        }
        if let Some((view, reason)) = decision.departure {
            self.leave_view(view, reason);
        }
    }

    fn work(&self) -> Work {
        let frontier = self.ordering.frontier.max(self.log.low());
        let mut open_slots = self.log.slots().rev().take_while(|(sequence, _)| *sequence > frontier);
        let last_open = open_slots.find(|(sequence, slot)| slot.header.is_some() && !self.epochs.is_void(*sequence));
        // The requests that a replica holds while it is behind may be done. The f + 1 correct replicas that signed the newest stable
        // checkpoint are never behind, and their wishes suffice.
        let executed = self.ordering.executed;
        let is_behind = executed < self.log.low() || self.peers.are_ahead(executed, self.context.members());
        let waits = self.requests.waits();
        // Without a term, a trickle of turns would keep a primary in office while a client's queue grows old.
        let rotates = self.context.members().rotates();
        let any_since = waits.longest().map(|wait| if rotates { wait.since } else { wait.arrived });
        Work {
            small_since: waits.longest_small().filter(|_| !is_behind).map(|wait| wait.since),
            any_since: any_since.filter(|_| !is_behind),
            unproposed_since: self.requests.next_unserved_since(),
            has_requests: !self.requests.is_empty(),
            unfinished: last_open.map(|(sequence, _)| sequence).max(self.epochs.end.filter(|end| *end > frontier)),
            frontier,
            low_watermark: self.log.low(),
        }
    }

    /// Leaves the view as its primary, without waiting for a quorum. The backups follow at once.
    pub(crate) fn resign(&mut self, reason: Reason) {
        self.leave_view(self.pacemaker.next_view(&self.context), reason);
    }

    /// Asks for the view `target`, if the rules allow it, and stops the timers of the view that it leaves.
    fn leave_view(&mut self, target: View, reason: Reason) {
        if !self.rules().send_view_change(target) {
            return;
        }
        self.pacemaker.end_turn(&mut self.context, Some(reason));
        if !reason.is_rotation() {
            self.context.view_change_count = self.context.view_change_count.saturating_add(1);
        }
        self.timers.clear(Timer::Heartbeat);
        self.timers.clear(Timer::IdleCheckpoint);
        self.schedule_resend();
        self.output.report(Event::ViewChange { view: target, reason });
    }

    /// Retransmits the VIEW-CHANGE for a view that is not entered yet, and a wish that is not fulfilled yet (R10).
    pub(crate) fn on_resend_timeout(&mut self) {
        let own = self.view_changes.received().get(&self.context.id());
        if let Some(own) = own.filter(|own| own.view == self.context.view() && !self.context.is_active()) {
            self.output.at_once(Action::Broadcast(Message::ViewChange((**own).clone())));
        }
        let has_reason = self.pacemaker.reason().is_some() && self.context.is_voting();
        if has_reason {
            self.send_pace();
        }
        if has_reason || !self.context.is_active() {
            self.schedule_resend();
        }
    }

    /// Sets the next retransmission time, with deterministic jitter so that replicas do not retransmit in step.
    fn schedule_resend(&mut self) {
        let now = self.context.now.monotonic;
        let resend = self.context.config.timing.resend;
        let spread = u64::from(self.context.id().0).wrapping_mul(7).wrapping_add(micros(now)) % 8;
        let jitter = multiple(fraction(resend, 32), spread);
        let own = self.view_changes.own().filter(|_| !self.context.is_active());
        let pause = own.map_or(Duration::ZERO, |own| self.context.retransmit_pause(own.size()));
        self.timers.set(Timer::Resend, now.saturating_add(resend).saturating_add(jitter).saturating_add(pause));
    }
}
