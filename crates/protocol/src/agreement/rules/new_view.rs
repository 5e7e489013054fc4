//! Starting a view: its primary proposes again every batch that may have committed, and the backups check that it does (R12, R13).
//!
//! As in the paper, V is a new-view's quorum of view-changes, and O is its list of re-proposals. [`NewViewPlan`] computes O from V:
//! above the highest stable checkpoint, each sequence number gets the batch that was prepared in the highest view, or else the null
//! request. The plan is in `pbft-message`, because anyone who checks evidence needs it too.

use super::Rules;
use super::log::Header;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use pbft_invariant::invariant;
use pbft_message::{
    Message, NewView, NewViewPlan, PrePrepare, ReplicaId, SequenceNumber, Signed, TooManyFaults, Verified, View, ViewChange,
};
use std::collections::BTreeSet;

/// A new primary lacks the body of a batch that it would have to propose again.
pub(crate) struct MissingBody;

/// The messages that a replica has dropped on entering a view.
pub(crate) struct Dropped {
    pub new_view: Option<Verified<Signed<NewView>>>,
    pub proposals: Vec<PrePrepare>,
}

impl Rules<'_> {
    /// Whether this replica must start the view that it is trying to enter.
    pub fn owes_new_view(&self) -> bool {
        !self.voter.is_active && self.is_primary() && self.is_voting() && self.view_changes.built.is_none()
    }

    /// Sends NEW-VIEW with the view-changes of `senders` as V. Any quorum will do.
    ///
    /// Keeps *commits survive*: V includes a correct replica that has helped to commit the batch, and no later view has prepared
    /// another one. Relies on *one batch per view*, so that the highest view decides.
    pub fn send_new_view(&mut self, senders: &BTreeSet<ReplicaId>) -> Result<(), MissingBody> {
        let view = self.voter.view;
        let received = senders.iter().filter_map(|sender| self.view_changes.received.get(sender));
        let chosen: Vec<&Signed<ViewChange>> = received.filter(|change| change.view == view).map(|change| &**change).collect();
        if !self.owes_new_view() || chosen.len() != self.members.quorum() {
            return Ok(());
        }
        invariant!(chosen.iter().any(|change| change.replica == self.voter.id()), "V includes the primary's own VIEW-CHANGE (R12)");
        invariant!(!self.voter.has_opened_view(), "a primary signs one NEW-VIEW for its view (R12)");
        let plan = match NewViewPlan::of(chosen.iter().map(|change| &***change)) {
            Ok(plan) => plan,
            Err(TooManyFaults { sequence }) => {
                self.voting.halt(Alarm::TooManyFaults(sequence), self.output);
                return Ok(());
            }
        };
        invariant!(plan.max.above(plan.min) <= self.members.parameters.log_window, "O is no longer than the window (R12)");
        // A batch at or below h needs no votes, and may be gone.
        if plan.proposals().any(|(sequence, digest)| sequence > self.log.low() && !self.bodies.holds(&digest)) {
            return Err(MissingBody);
        }

        let replica = self.voter.id();
        let sign = |(sequence, digest)| self.voter.signer.sign(PrePrepare { view, sequence, digest, replica }).into_inner();
        let pre_prepares = plan.proposals().map(sign).collect();
        let view_changes = chosen.into_iter().cloned().collect();
        let new_view = self.voter.signer.sign(NewView { view, view_changes, pre_prepares, replica });
        self.view_changes.built = Some(new_view.clone());

        let new_view = new_view.into_inner();
        self.output.record(Record::NewView(new_view.clone()));
        self.output.await_durable(Deferred::NewView(view));
        self.output.after(Action::Broadcast(Message::NewView(new_view)));
        Ok(())
    }

    /// Lets the primary enter its view, now that its NEW-VIEW is durable. Returns `None` if it has moved on.
    pub fn new_view_durable(&mut self, view: View) -> Option<Dropped> {
        let new_view = self.view_changes.built.take_if(|built| built.view == view)?;
        invariant!(view == self.voter.view, "leaving a view has dropped the NEW-VIEW that was built for it (R11)");
        self.voter.opened = Some(view);
        Some(self.enter_later_view(&new_view))
    }

    /// Enters the view of another replica's NEW-VIEW, if O follows from V. `Verified` says that V is a valid quorum.
    ///
    /// Keeps *commits survive* under a faulty primary, and *no way back*.
    pub fn accept_new_view(&mut self, new_view: &Verified<Signed<NewView>>) -> Result<Dropped, Rejection> {
        if new_view.view < self.voter.view || (new_view.view == self.voter.view && self.voter.is_active) {
            let is_second = self.view_changes.current().is_some_and(|current| contradict(current, new_view));
            return Err(if is_second { Rejection::ConflictingVote } else { Rejection::Stale });
        }
        match new_view.follows() {
            Ok(true) => {}
            Ok(false) => return Err(Rejection::FalseNewView),
            Err(TooManyFaults { sequence }) => {
                self.voting.halt(Alarm::TooManyFaults(sequence), self.output);
                return Err(Rejection::FalseNewView);
            }
        }
        if new_view.replica == self.voter.id() {
            // This replica's own new-view, unknown to it: the view was abandoned by a restart (R15).
            return Err(Rejection::Stale);
        }
        self.output.record(Record::NewView((**new_view).clone()));
        Ok(self.enter_later_view(new_view))
    }

    /// Enters a view for the first time. These assertions do not hold in replay, because a compaction point repeats earlier records.
    fn enter_later_view(&mut self, new_view: &Verified<Signed<NewView>>) -> Dropped {
        invariant!(
            new_view.view > self.voter.view || (new_view.view == self.voter.view && !self.voter.is_active),
            "views are entered once, and in order (R13)"
        );
        let dropped = self.enter_view(new_view);
        invariant!(self.view_changes.reproposed_through <= self.log.high(), "the log has room for all of O (R13)");
        invariant!(
            self.log.slots().all(|(_, slot)| slot.accepted().is_none() && slot.own_commit.is_none()),
            "a view begins with no accepted proposal and no COMMIT (R13)"
        );
        invariant!(
            self.log.slots().all(|(_, slot)| !slot.has_voted_in(new_view.view)),
            "a replica has not voted in a view before entering it (R13)"
        );
        dropped
    }

    /// Replaces the proposals in the log with O. They are parked, and then pass through the three phases like any others.
    ///
    /// Keeps *one proposal*: new batches get sequence numbers above O.
    pub(super) fn enter_view(&mut self, new_view: &Verified<Signed<NewView>>) -> Dropped {
        self.voter.view = new_view.view;
        self.voter.is_active = true;

        let highest = new_view.view_changes().max_by_key(|change| change.low_watermark());
        let stable = highest.and_then(|change| change.stable());
        let min = stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
        let max = new_view.pre_prepares.last().map_or(min, |header| header.sequence);
        if let Some(stable) = stable {
            self.advance_watermarks(stable);
        }

        self.drop_omitted_votes(new_view);
        let proposals = self.drop_earlier_proposals();
        for header in new_view.pre_prepares() {
            if let Some(slot) = self.log.slot_mut(header.sequence) {
                slot.header = Some(Header { signed: header, accepted: false });
            }
        }
        self.voter.next_sequence = max.max(self.log.low()).next();

        self.view_changes.own = None;
        self.view_changes.built = None;
        self.view_changes.reproposed_through = max;
        Dropped { new_view: self.view_changes.current.replace(new_view.clone()), proposals }
    }

    /// Drops the proposals and prepares of earlier views, and returns the proposals.
    ///
    /// Keeps *certificates stay*: this view may end before the batch is prepared again.
    fn drop_earlier_proposals(&mut self) -> Vec<PrePrepare> {
        let view = self.voter.view;
        let mut dropped = Vec::new();
        for slot in self.log.slots_mut() {
            slot.prepares.retain(|_, (prepare, _)| prepare.view == view);
            if slot.header.as_ref().is_some_and(|header| header.signed.view == view) {
                continue;
            }
            if let Some(header) = slot.header.take() {
                dropped.push(**header.signed);
            }
            slot.own_commit = None;
        }
        dropped
    }
}

/// Whether two new-views for the same view differ.
fn contradict(one: &NewView, other: &NewView) -> bool {
    one.view == other.view && one != other
}
