//! Raising, repeating and withdrawing the suspicion of a late or silent primary (R10, R18).

use super::suspicion::Suspicion;
use crate::agreement::effects::Action;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_message::{Message, ReplicaId, View};

impl Replica {
    /// Gives the primary a clean record.
    pub(crate) fn begin_watching(&mut self) {
        let reproposed_through = self.view_changes.reproposed_through();
        self.watcher().begin(reproposed_through);
        self.watch_primary();
    }

    /// Runs at every poll: adapts the timeout, and suspects the primary if it is late.
    pub(crate) fn watch_primary(&mut self) {
        self.context.local_delays.update(self.context.now.monotonic, self.output.last_awaited(), &self.context.config.timing);
        self.requests.set_relay_time(self.context.relay_time());
        if let Some(reason) = self.watcher().update() {
            self.view_changer().suspect(Suspicion::Late(reason));
        }
    }

    pub(crate) fn on_heartbeat(&mut self, from: ReplicaId, view: View, counter: u64) -> Result<(), Rejection> {
        if view != self.context.view() || !self.context.is_active() {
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
        self.monitor.heard_at = self.context.now.monotonic;
    }

    /// Retransmits SUSPECT or VIEW-CHANGE, or withdraws the suspicion if nothing is late any more (R10).
    pub(crate) fn on_resend_timeout(&mut self) {
        if !self.context.is_active() {
            if let Some(own) = self.view_changes.received().get(&self.context.id()).filter(|own| own.view == self.context.view()) {
                self.output.at_once(Action::Broadcast(Message::ViewChange((**own).clone())));
            }
            self.view_changer().schedule_resend();
            return;
        }
        let Some(suspicion) = self.context.suspicion else { return };
        if matches!(suspicion, Suspicion::Late(_)) && self.watcher().update().is_none() {
            self.context.suspicion = None;
            return;
        }
        self.output.at_once(Action::Broadcast(Message::Suspect { view: self.context.view() }));
        self.view_changer().schedule_resend();
    }
}
