//! Sending and receiving the pacemaker's messages (R10).
//!
//! From protocol version 3 on, that is PACE. Earlier epochs may have replicas that lack it, so there a wish travels as SUSPECT, and
//! the primary sends HEARTBEAT.

use crate::agreement::effects::Action;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Message, Pace, ReplicaId, Status, View};

impl Replica {
    pub(crate) fn send_pace(&mut self) {
        if !self.context.is_voting() {
            return;
        }
        self.pacemaker.choose_avoided(&self.context);
        self.context.paced_at = self.context.now.monotonic;
        let pace = self.pacemaker.pace(&self.context);
        if self.context.members().rotates() {
            self.output.at_once(Action::Broadcast(Message::Pace(pace)));
        } else if let Some(wish) = pace.wish.filter(|_| self.pacemaker.reason().is_some()) {
            self.output.at_once(Action::Broadcast(Message::Suspect { view: View(wish.0.saturating_sub(1)) }));
        }
    }

    /// Runs once per status period: sends PACE if it has changed, or may have been lost.
    pub(crate) fn refresh_pace(&mut self) {
        let is_due = self.context.now.monotonic >= self.context.paced_at.saturating_add(self.context.config.timing.idle_status);
        if self.context.members().rotates() && (self.pacemaker.choose_avoided(&self.context) || is_due) {
            self.send_pace();
        }
    }

    pub(crate) fn send_heartbeat(&mut self) {
        if !self.context.is_active_primary() || !self.context.is_voting() {
            return;
        }
        if self.context.members().rotates() {
            self.send_pace();
        } else {
            self.proposer.heartbeat = self.proposer.heartbeat.saturating_add(1);
            let heartbeat = Message::Heartbeat { view: self.context.view(), counter: self.proposer.heartbeat };
            self.output.at_once(Action::Broadcast(heartbeat));
        }
        self.timers.set(Timer::Heartbeat, self.context.now.monotonic.saturating_add(self.context.config.timing.heartbeat));
    }

    pub(crate) fn on_pace(&mut self, from: ReplicaId, mut pace: Pace) -> Result<(), Rejection> {
        pace.avoided.truncate(self.context.members().max_faulty());
        pace.avoided.shrink_to_fit();
        self.pacemaker.on_pace(&self.context, from, pace);
        Ok(())
    }

    pub(crate) fn on_suspect(&mut self, from: ReplicaId, view: View) -> Result<(), Rejection> {
        self.on_pace(from, Pace { wish: Some(view.next()), suspects: true, ..Pace::default() })
    }

    pub(crate) fn on_heartbeat(&mut self, from: ReplicaId, view: View) -> Result<(), Rejection> {
        if view != self.context.view() || !self.context.is_active() {
            return Err(Rejection::WrongView);
        }
        if from != self.context.primary() {
            return Err(Rejection::NotPrimary);
        }
        self.pacemaker.on_heartbeat(&self.context);
        Ok(())
    }

    /// Notes whether a peer is fit to lead. One that is a whole interval below h would have to catch up first.
    pub(crate) fn judge_status(&mut self, from: ReplicaId, status: &Status) {
        let is_behind = status.executed.plus(self.context.parameters().checkpoint_interval) <= self.log.low();
        self.pacemaker.on_status(&self.context, from, status.votes, is_behind);
    }
}
