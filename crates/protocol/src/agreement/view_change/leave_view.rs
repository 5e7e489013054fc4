//! Suspecting the primary, and leaving its view once a weak quorum agrees (R10, R11).

use super::state::Suspicion;
use super::stranded::Follow;
use crate::Now;
use crate::agreement::effects::{Action, Deferred, Event};
use crate::agreement::reason::Reason;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::status::peer::Peer;
use crate::agreement::timers::{Timer, micros};
use pbft_message::{Message, ReplicaId, Signed, Statement, Status, Verified, View, ViewChange};
use std::time::Duration;

impl Replica {
    /// The current timeout for the primary. It doubles with each failed view change, up to the maximum (R10).
    pub(crate) fn timeout(&self) -> Duration {
        let doublings = self.view_changes.attempts.saturating_sub(1);
        let timeout = self.config.timing.base_timeout.saturating_mul(1_u32.checked_shl(doublings).unwrap_or(u32::MAX));
        timeout.min(self.config.timing.max_timeout)
    }

    /// Raises the backoff level, unless the timeout is at its maximum: then one quiet checkpoint suffices to lower it again.
    pub(crate) fn back_off(&mut self) {
        if self.timeout() < self.config.timing.max_timeout {
            self.view_changes.attempts = self.view_changes.attempts.saturating_add(1);
        }
    }

    /// The next retransmission time, with deterministic jitter so that replicas do not retransmit in step.
    pub(super) fn resend_deadline(&self) -> Duration {
        let resend = self.config.timing.resend;
        let spread = u64::from(self.id().0).wrapping_mul(7).wrapping_add(micros(self.now.monotonic)).checked_rem(8).unwrap_or(0);
        let jitter = resend.checked_div(32).unwrap_or_default().saturating_mul(u32::try_from(spread).unwrap_or(0));
        let own = self.view_changes.own.as_ref().or(self.view_changes.received.get(&self.id())).filter(|_| !self.active);
        let pause = self.retransmit_pause(own.map_or(0, |own| own.size()));
        self.now.monotonic.saturating_add(resend).saturating_add(jitter).saturating_add(pause)
    }

    /// Whether this replica is a voting backup and `suspicion` is new, or stronger than its current one.
    pub(crate) fn may_suspect(&self, suspicion: Suspicion) -> bool {
        let is_stronger = match self.view_changes.suspicion {
            None => true,
            Some(known) => matches!((known, suspicion), (Suspicion::Late(_), Suspicion::Proven(_))),
        };
        is_stronger && self.active && !self.is_primary() && self.is_voting()
    }

    pub(crate) fn suspect(&mut self, suspicion: Suspicion) {
        if !self.may_suspect(suspicion) {
            return;
        }
        self.view_changes.suspicion = Some(suspicion);
        self.output.at_once(Action::Broadcast(Message::Suspect { view: self.view }));
        self.timers.set(Timer::Resend, self.resend_deadline());
        self.count_suspicion();
    }

    pub(crate) fn on_suspect(&mut self, from: ReplicaId, view: View) -> Result<(), Rejection> {
        if view != self.view || !self.active {
            return Err(Rejection::WrongView);
        }
        let until = self.now.monotonic.saturating_add(self.config.timing.resend.saturating_mul(4));
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.suspects = Some((view, until));
        }
        self.count_suspicion();
        Ok(())
    }

    /// Leaves the view on a weak quorum of SUSPECT(v) or VIEW-CHANGE(> v), so one isolated replica never leaves alone (R10).
    fn count_suspicion(&mut self) {
        if !self.active {
            return;
        }
        let (view, now) = (self.view, self.now.monotonic);
        let suspects = |(id, peer): &(&ReplicaId, &Peer)| {
            peer.suspects(view, now) || self.view_changes.received.get(id).is_some_and(|change| change.view > view)
        };
        let others = self.peers.iter().filter(suspects).count();
        let own = usize::from(self.view_changes.suspicion.is_some());
        if others.saturating_add(own) >= self.genesis().weak_quorum() {
            let reason = self.view_changes.suspicion.map_or(Reason::OthersSuspect, Suspicion::reason);
            self.start_view_change(view.next(), reason);
        }
    }

    /// Stops voting in all views below `target`, and broadcasts a VIEW-CHANGE with the prepared certificates (R11).
    pub(crate) fn start_view_change(&mut self, target: View, reason: Reason) {
        if !self.is_voting() || target <= self.view {
            return;
        }
        self.view = target;
        self.active = false;
        self.back_off();
        let changes = &mut self.view_changes;
        changes.suspicion = None;
        changes.built = None;
        changes.outstanding.clear();
        changes.changed_since_stable = true;
        changes.count = changes.count.saturating_add(1);
        for timer in
            [Timer::Heartbeat, Timer::PrimaryAlive, Timer::Reproposed, Timer::CatchUp, Timer::NewView, Timer::IdleCheckpoint]
        {
            self.timers.clear(timer);
        }
        let prepared = self.log.slots().filter_map(|(_, slot)| slot.prepared.as_ref()).map(|certificate| (**certificate).clone());
        let change = self.signer.sign(ViewChange {
            view: target,
            stable: self.checkpoints.stable.as_ref().map(|stable| (**stable).clone()),
            prepared: prepared.collect(),
            replica: self.id(),
        });
        self.view_changes.own = Some(change.clone());
        let change = change.into_inner();
        self.output.record(Record::ViewChange(change.clone()));
        self.output.await_durable(Deferred::ViewChange(target));
        self.output.after(Action::Broadcast(Message::ViewChange(change)));
        self.timers.set(Timer::Resend, self.resend_deadline());
        self.report(Event::ViewChange { view: target, reason });
    }

    /// Prepares for shutdown: a primary leaves its view now, so that the backups need not wait for a timeout (R10).
    /// Returns false while the others still need this replica, because a view change is in progress.
    pub fn hand_over(&mut self, now: Now) -> bool {
        self.now = now;
        if self.is_active_primary() {
            self.start_view_change(self.view.next(), Reason::HandedOver);
        }
        self.active || !self.is_voting()
    }

    pub(crate) fn own_view_change_durable(&mut self, view: View) {
        let Some(own) = self.view_changes.own.clone().filter(|own| own.view == view && view == self.view) else { return };
        self.view_changes.received.insert(self.id(), own);
        self.after_view_change();
    }

    pub(crate) fn on_view_change(&mut self, change: Verified<Signed<ViewChange>>) -> Result<(), Rejection> {
        let sender = change.replica;
        if self.view_changes.received.get(&sender) == Some(&change) {
            return Err(Rejection::Duplicate);
        }
        self.compare_view_change(&change);
        if let Some(known) = self.view_changes.received.get(&sender).filter(|known| known.view >= change.view) {
            let differs = ***known != **change;
            return Err(match known.view == change.view {
                true if differs => Rejection::ConflictingVote,
                true => Rejection::Duplicate,
                false => Rejection::Stale,
            });
        }
        if let Some(earlier) = self.view_changes.received.insert(sender, change) {
            self.equivocation_cache.insert(Statement::ViewChange(Box::new(earlier.into_inner())));
        }
        if self.has_primary_left() {
            self.suspect(Suspicion::Proven(Reason::PrimaryLeft));
        }
        self.act_on_view_changes();
        Ok(())
    }

    /// Takes every step that the held view-changes call for. A retransmitted one is ignored as a duplicate, so this must also run
    /// when the replica resumes voting.
    pub(crate) fn act_on_view_changes(&mut self) {
        self.count_suspicion();
        self.join_higher_view();
        self.after_view_change();
    }

    /// Asks for a view change on behalf of a peer whose status shows it waiting in the next view, at a limited rate (R10). This
    /// SUSPECT counts only at other replicas: a faulty peer that tells just this one must not strand it in turn.
    pub(crate) fn follow_if_stranded(&mut self, from: ReplicaId, status: &Status) {
        let view = self.view.next();
        let has_asked = self.view_changes.received.get(&from).is_some_and(|change| change.view == view);
        let is_stranded = has_asked && status.view == view && !status.active && status.votes;
        if !is_stranded || !self.active || !self.is_voting() {
            return;
        }
        let Some(peer) = self.peers.get_mut(&from) else { return };
        match peer.strandings.observe(view, self.now.monotonic, &self.config.timing) {
            Follow::NotYet => return,
            Follow::Start => self.report(Event::PeerStranded { peer: from, view }),
            Follow::Repeat => {}
        }
        self.output.at_once(Action::Broadcast(Message::Suspect { view: self.view }));
    }

    /// Whether the primary has asked for a higher view, and so will never vote in this one again (R10).
    pub(super) fn has_primary_left(&self) -> bool {
        self.view_changes.received.get(&self.primary()).is_some_and(|change| change.view > self.view)
    }

    /// If a weak quorum has asked for higher views, joins the (f+1)-th highest (R10).
    fn join_higher_view(&mut self) {
        let mut views: Vec<View> =
            self.view_changes.received.values().map(|change| change.view).filter(|view| *view > self.view).collect();
        views.sort_unstable_by(|first, second| second.cmp(first));
        let weak_quorum = self.genesis().weak_quorum();
        if let Some(target) = views.get(weak_quorum.saturating_sub(1)).copied() {
            self.start_view_change(target, Reason::OthersLeft);
        }
    }

    /// Starts the new-view timer once a quorum has asked for this view (R10). Replicas in a higher view count too: they will
    /// never ask for this one, so waiting for them would never end.
    fn after_view_change(&mut self) {
        if self.active {
            return;
        }
        let wanted = self.view_changes.received.values().filter(|change| change.view >= self.view).count();
        if wanted >= self.genesis().quorum() {
            self.timers.set_if_idle(Timer::NewView, self.now.monotonic.saturating_add(self.timeout()));
        }
        self.try_new_view();
    }
}
