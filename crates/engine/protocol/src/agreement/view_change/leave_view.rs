//! Suspecting the primary, and leaving its view once a weak quorum agrees (R10, R11).

use super::stranded::count_needless_change;
use super::suspicion::Suspicion;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Event, Output};
use crate::agreement::liveness::backoff::EndedView;
use crate::agreement::reason::Reason;
use crate::agreement::rejection::Rejection;
use crate::agreement::rules::Rules;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use crate::agreement::rules::view_change::ViewChanges;
use crate::agreement::status::peer::{Peer, Peers};
use crate::agreement::timers::{Timer, Timers, micros};
use pbft_message::{Message, ReplicaId, View};
use std::time::Duration;

/// Counts suspicions of the primary, and leaves its view.
pub(crate) struct ViewChanger<'a> {
    pub context: &'a mut Context,
    pub log: &'a mut Log,
    pub bodies: &'a mut Bodies,
    pub ordering: &'a mut Ordering,
    pub checkpoints: &'a mut Checkpoints,
    pub view_changes: &'a mut ViewChanges,
    pub peers: &'a mut Peers,
    pub timers: &'a mut Timers,
    pub output: &'a mut Output,
}

impl ViewChanger<'_> {
    /// Sets the time at which SUSPECT or VIEW-CHANGE is sent again.
    pub fn schedule_resend(&mut self) {
        self.timers.set(Timer::Resend, self.resend_deadline());
    }

    /// The next retransmission time, with deterministic jitter so that replicas do not retransmit in step.
    fn resend_deadline(&self) -> Duration {
        let resend = self.context.config.timing.resend;
        let spread = u64::from(self.context.id().0)
            .wrapping_mul(7)
            .wrapping_add(micros(self.context.now.monotonic))
            .checked_rem(8)
            .unwrap_or(0);
        let jitter = resend.checked_div(32).unwrap_or_default().saturating_mul(u32::try_from(spread).unwrap_or(0));
        let own =
            self.view_changes.own().or(self.view_changes.received().get(&self.context.id())).filter(|_| !self.context.is_active());
        // A SUSPECT gets no pause, because it would expire at the peers.
        let pause = own.map_or(Duration::ZERO, |own| self.context.retransmit_pause(own.size()));
        self.context.now.monotonic.saturating_add(resend).saturating_add(jitter).saturating_add(pause)
    }

    pub fn suspect(&mut self, suspicion: Suspicion) {
        if !may_suspect(self.context, suspicion) {
            return;
        }
        self.context.suspicion = Some(suspicion);
        self.output.at_once(Action::Broadcast(Message::Suspect { view: self.context.view() }));
        self.schedule_resend();
        self.count_suspicion();
    }

    pub fn on_suspect(&mut self, from: ReplicaId, view: View) -> Result<(), Rejection> {
        if view != self.context.view() || !self.context.is_active() {
            return Err(Rejection::WrongView);
        }
        let until = self.context.now.monotonic.saturating_add(self.context.config.timing.resend.saturating_mul(4));
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.suspects = Some((view, until));
        }
        self.count_suspicion();
        Ok(())
    }

    /// Leaves the view on a weak quorum of SUSPECT(v) or VIEW-CHANGE(> v), so one isolated replica never leaves alone (R10).
    pub fn count_suspicion(&mut self) {
        if !self.context.is_active() {
            return;
        }
        let (view, now) = (self.context.view(), self.context.now.monotonic);
        let suspects = |(id, peer): &(&ReplicaId, &Peer)| {
            peer.suspects(view, now) || self.view_changes.received().get(id).is_some_and(|change| change.view > view)
        };
        let others = self.peers.iter().filter(suspects).count();
        let own = usize::from(self.context.suspicion.is_some());
        if others.saturating_add(own) >= self.context.members().weak_quorum() {
            let reason = self.context.suspicion.map_or(Reason::OthersSuspect, Suspicion::reason);
            self.start_view_change(view.next(), reason);
        }
    }

    /// Starts the change to the next view.
    pub fn leave_view(&mut self, reason: Reason) {
        self.start_view_change(self.context.view().next(), reason);
    }

    /// Asks for the view `target`, if the rules allow it, and stops the timers of the view that it leaves.
    pub fn start_view_change(&mut self, target: View, reason: Reason) {
        let ended = EndedView {
            primary: self.context.primary(),
            was_entered: self.context.is_active(),
            at: self.context.now.monotonic,
            timeout: self.context.timeout(),
        };
        if !self.rules().send_view_change(target) {
            return;
        }
        if self.is_change_needless(ended, reason) {
            count_needless_change(self.peers, target);
        }
        self.back_off(ended, reason);
        self.context.suspicion = None;
        self.context.view_change_count = self.context.view_change_count.saturating_add(1);
        for timer in [Timer::Heartbeat, Timer::PrimaryAlive, Timer::Request, Timer::Measure, Timer::NewView, Timer::IdleCheckpoint]
        {
            self.timers.clear(timer);
        }
        self.schedule_resend();
        self.output.report(Event::ViewChange { view: target, reason });
    }

    /// Whether this backup saw no reason to end the view: it only follows others, and the view has not failed. A primary never
    /// concludes this, because it cannot tell whether the backups found it late.
    fn is_change_needless(&self, view: EndedView, reason: Reason) -> bool {
        let follows_others = matches!(reason, Reason::OthersSuspect | Reason::OthersLeft);
        follows_others && view.primary != self.context.id() && !self.context.backoff.has_failed(view)
    }

    /// Tells the backoff that the view ends, unless the reason shows that no timeout was too short (R10).
    fn back_off(&mut self, view: EndedView, reason: Reason) {
        let context = &mut *self.context;
        let is_explained = matches!(
            reason,
            Reason::Evidence | Reason::FalseNewView | Reason::PrimaryLeft | Reason::Restarted | Reason::HandedOver
        );
        if is_explained {
            return;
        }
        context.backoff.end_view(view, context.members.max_faulty(), &context.config.timing);
    }

    /// Whether the primary has asked for a higher view, and so will never vote in this one again (R10).
    pub fn has_primary_left(&self) -> bool {
        self.view_changes.received().get(&self.context.primary()).is_some_and(|change| change.view > self.context.view())
    }

    /// If a weak quorum has asked for higher views, joins the (f+1)-th highest (R10).
    pub fn join_higher_view(&mut self) {
        let mut views: Vec<View> =
            self.view_changes.received().values().map(|change| change.view).filter(|view| *view > self.context.view()).collect();
        views.sort_unstable_by(|first, second| second.cmp(first));
        let weak_quorum = self.context.members().weak_quorum();
        if let Some(target) = views.get(weak_quorum.saturating_sub(1)).copied() {
            self.start_view_change(target, Reason::OthersLeft);
        }
    }

    fn rules(&mut self) -> Rules<'_> {
        let Self { context, log, bodies, ordering, checkpoints, view_changes, output, .. } = self;
        let Context { members, voter, voting, .. } = context;
        Rules { members, voter, voting, log, bodies, ordering, checkpoints, view_changes, output }
    }
}

/// Whether this replica is a voting backup and `suspicion` is new, or stronger than its current one.
pub(crate) fn may_suspect(context: &Context, suspicion: Suspicion) -> bool {
    let is_stronger = match context.suspicion {
        None => true,
        Some(known) => matches!((known, suspicion), (Suspicion::Late(_), Suspicion::Proven(_))),
    };
    is_stronger && context.is_active() && !context.is_primary() && context.is_voting()
}
