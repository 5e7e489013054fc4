//! The second phase: a replica votes for the batch that it has accepted (R5).
//!
//! A batch is *prepared* once a quorum backs it. No other batch can then be prepared at that sequence number in the same view.

use super::Rules;
use crate::agreement::effects::{Action, Deferred};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use pbft_crypto::Signature;
use pbft_invariant::invariant;
use pbft_message::{Message, PrePrepare, Prepare, PreparedCertificate, SequenceNumber, Signed, Statement, Verified, View};

impl Rules<'_> {
    /// Sends PREPARE for the accepted pre-prepare at `sequence`. The primary votes only for the fast path (R31).
    ///
    /// Relies on *one proposal*, and keeps *durable first*.
    pub fn send_prepare(&mut self, sequence: SequenceNumber) {
        if self.is_primary() && !self.members.has_fast_path() {
            return;
        }
        let Some(header) = self.proposal_to_vote_for(sequence) else { return };
        invariant!(
            self.log.slot(sequence).is_some_and(|slot| !slot.has_vote_against(header)),
            "a PREPARE contradicts no earlier one (R5)"
        );
        let PrePrepare { view, digest, .. } = ***header;
        let pre_prepare = header.signature();

        self.mark_journal();
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let prepare = self.voter.signer.sign(Prepare { view, sequence, digest, replica: self.voter.id() });
        slot.own_prepare = Some(prepare.clone());

        let prepare = prepare.into_inner();
        self.output.record(Record::Prepare(prepare.clone()));
        self.output.await_durable(Deferred::Prepare(view, sequence));
        self.output.after(Action::Broadcast(Message::Prepare { prepare, pre_prepare }));
    }

    /// The accepted pre-prepare at `sequence`, if this replica may vote for it now.
    ///
    /// Keeps *no way back*: a replica that has left the pre-prepare's view gets `None`.
    pub(super) fn proposal_to_vote_for(&self, sequence: SequenceNumber) -> Option<&Verified<Signed<PrePrepare>>> {
        let header = self.log.slot(sequence)?.accepted()?;
        if header.view != self.voter.view || !self.is_voting() || self.ordering.other_committed(header).is_some() {
            return None;
        }
        invariant!(self.voter.is_active, "a replica votes only in a view that it has entered (R13)");
        invariant!(self.bodies.is_journaled(&header.digest), "the body is held and journaled before a vote for it (R15)");
        Some(header)
    }

    /// Counts this replica's own PREPARE, now that it is durable.
    pub fn prepare_durable(&mut self, view: View, sequence: SequenceNumber) {
        invariant!(view <= self.voter.view, "the view has not decreased since the PREPARE was signed");
        self.count_own_prepare(view, sequence);
    }

    pub(super) fn count_own_prepare(&mut self, view: View, sequence: SequenceNumber) {
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let (Some(prepare), Some(header)) = (&slot.own_prepare, slot.accepted()) else { return };
        if prepare.view == view && header.view == view {
            slot.prepares.insert(prepare.replica, (prepare.clone(), header.signature()));
        }
    }

    /// Logs another replica's PREPARE. Returns the sender's prepare of another view, if this one replaces it.
    pub fn record_prepare(
        &mut self,
        prepare: Verified<Signed<Prepare>>,
        pre_prepare: Signature,
    ) -> Result<Option<Statement>, Rejection> {
        invariant!(prepare.replica != self.voter.id(), "a replica's own PREPARE counts only through its journal (R15)");
        invariant!(prepare.view <= self.voter.view, "no PREPARE of a later view is logged (R5)");
        let slot = self.log.slot_mut(prepare.sequence).ok_or(Rejection::OutsideWatermarks)?;
        if let Some((known, _)) = slot.prepares.get(&prepare.replica)
            && known.view == prepare.view
        {
            return Err(if known.digest == prepare.digest { Rejection::Duplicate } else { Rejection::ConflictingVote });
        }
        invariant!(
            slot.prepares.get(&prepare.replica).is_none_or(|(known, _)| known.view < prepare.view),
            "a PREPARE replaces only one of an earlier view (R5)"
        );
        let replaced = slot.prepares.insert(prepare.replica, (prepare, pre_prepare));
        Ok(replaced.map(|(prepare, _)| Statement::Prepare(prepare.into_inner())))
    }

    /// The certificate that a batch is prepared: its pre-prepare, and matching PREPAREs of enough backups to make a quorum.
    ///
    /// Gives *one batch per view*: two such quorums share a correct replica, which keeps *one proposal*.
    pub(super) fn prepared(&self, header: &Verified<Signed<PrePrepare>>) -> Option<Verified<PreparedCertificate>> {
        let slot = self.log.slot(header.sequence)?;
        let of_backups = || slot.prepares_for(header.view, header.digest).filter(|prepare| prepare.replica != header.replica);
        let with_primary = of_backups().count().saturating_add(1);
        if with_primary < self.members.quorum() {
            return None;
        }
        Verified::<PreparedCertificate>::assemble(header, of_backups(), self.members)
    }
}
