//! The first phase: the primary gives a batch a sequence number, and a backup accepts at most one batch for it (R4).

use super::Rules;
use super::log::Header;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred, Event};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use pbft_invariant::invariant;
use pbft_message::{Batch, Message, NULL_DIGEST, PrePrepare, SequenceNumber, Signed, Verified, View};

impl Rules<'_> {
    /// Journals that this primary is about to propose in its view.
    ///
    /// A pre-prepare leaves before it is durable, to save a disk write. After a restart, this record tells the primary that it may
    /// have forgotten one, and must leave the view (R15).
    pub fn open_view(&mut self) {
        invariant!(
            self.voter.is_active && self.is_primary() && self.is_voting(),
            "only the voting primary of an entered view opens it"
        );
        invariant!(!self.voter.has_opened_view(), "a primary that may have proposed does not open its view again (R15)");
        self.output.record(Record::Opened(self.voter.view));
        self.output.await_durable(Deferred::Opened(self.voter.view));
    }

    /// Lets the primary propose, now that the record of `open_view` is durable.
    pub fn opening_durable(&mut self, view: View) {
        invariant!(self.members.primary(view) == self.voter.id(), "a replica opens only its own views");
        invariant!(view <= self.voter.view, "the view has not decreased since it was opened");
        self.voter.opened = Some(view);
    }

    /// Whether this replica is the primary of a view in which it may propose.
    pub fn is_leading(&self) -> bool {
        self.voter.is_active && self.is_primary() && self.is_voting() && self.voter.remembers_its_proposals()
    }

    /// Whether the next sequence number can be used. A later view may have committed it without this primary (R6).
    pub fn may_propose(&self) -> bool {
        let sequence = self.voter.next_sequence;
        // The counter saturates, so the last number would be proposed again and again.
        let is_last = sequence == sequence.next();
        !is_last && self.is_leading() && self.log.contains(sequence) && self.ordering.committed(sequence).is_none()
    }

    /// Sends PRE-PREPARE for a batch, or for the null request, at the next sequence number.
    ///
    /// Keeps *one proposal*: the sequence number only grows within a view.
    pub fn send_pre_prepare(&mut self, batch: Option<Verified<Batch>>) {
        if !self.may_propose() {
            return;
        }
        let sequence = self.voter.next_sequence;
        invariant!(sequence > self.view_changes.reproposed_through, "new proposals are above O (R12)");
        invariant!(
            self.log.slot(sequence).is_none_or(|slot| slot.header.is_none()),
            "the primary proposes once at each sequence number (R4)"
        );
        self.voter.next_sequence = sequence.next();

        let digest = batch.as_ref().map_or(NULL_DIGEST, |batch| batch.digest());
        let body = batch.as_ref().map(|batch| batch.bytes().clone()).unwrap_or_default();
        let header = self.voter.signer.sign(PrePrepare { view: self.voter.view, sequence, digest, replica: self.voter.id() });
        self.output.at_once(Action::Broadcast(Message::PrePrepare { header: (*header).clone(), body }));

        if let Some(batch) = batch {
            self.bodies.hold(batch, false);
        }
        self.log_as_accepted(header);
    }

    /// Checks that a pre-prepare is for this view, is between the watermarks, and is the only one for its sequence number.
    /// `Verified` says that the primary of its view has signed it.
    pub fn check_pre_prepare(&self, header: &Verified<Signed<PrePrepare>>) -> Result<(), Rejection> {
        if header.view != self.voter.view {
            return Err(Rejection::WrongView);
        }
        if !self.log.contains(header.sequence) {
            return Err(Rejection::OutsideWatermarks);
        }
        let Some(known) = self.log.slot(header.sequence).and_then(|slot| slot.header.as_ref()) else { return Ok(()) };
        if known.signed.view < header.view {
            // This view is not entered yet, and the previous view's proposal is still needed. The primary will retransmit.
            return Err(Rejection::WrongView);
        }
        if known.signed.digest != header.digest {
            return Err(Rejection::ConflictingPrePrepare);
        }
        Ok(())
    }

    /// Parks a pre-prepare in the log, where it waits to be accepted.
    ///
    /// Keeps *one proposal*: within a view, the first pre-prepare is never replaced.
    pub fn record_pre_prepare(&mut self, header: Verified<Signed<PrePrepare>>) -> Result<(), Rejection> {
        self.check_pre_prepare(&header)?;
        invariant!(header.replica != self.voter.id(), "a primary takes no proposal in its own name from the network (R4)");
        if let Some(slot) = self.log.slot_mut(header.sequence) {
            slot.header.get_or_insert(Header { signed: header, accepted: false });
        }
        Ok(())
    }

    /// The parked pre-prepare at `sequence`, if it can be accepted once its body is held. Raises an alarm if it contradicts a commit.
    pub fn acceptable_pre_prepare(&mut self, sequence: SequenceNumber) -> Option<Verified<Signed<PrePrepare>>> {
        if !self.voter.is_active || self.voting.is_recovering(self.members) {
            return None;
        }
        let header = self.log.slot(sequence)?.parked()?;
        if let Some(other) = self.ordering.other_committed(header) {
            // No alarm if a later view committed it: a primary that was left behind cannot know that.
            if other.view <= header.view {
                self.output.report(Event::Alarm(Alarm::ProposalContradictsCommitted(sequence)));
            }
            return None;
        }
        Some(header.clone())
    }

    /// Accepts the parked pre-prepare at `sequence`. The replica must hold the body, so that it can serve a batch that it votes for.
    ///
    /// Relies on `enter_view`, which drops the pre-prepares of earlier views.
    pub fn accept_pre_prepare(&mut self, sequence: SequenceNumber) {
        let Some(header) = self.acceptable_pre_prepare(sequence) else { return };
        invariant!(header.view == self.voter.view, "entering a view has dropped the proposals of other views (R13)");
        if self.bodies.holds(&header.digest) {
            self.log_as_accepted(header);
        }
    }

    fn log_as_accepted(&mut self, header: Verified<Signed<PrePrepare>>) {
        invariant!(header.sequence <= self.log.high(), "no proposal above H is accepted (R4)");
        invariant!(self.bodies.holds(&header.digest), "the body of an accepted proposal is held (R4)");
        let Some(slot) = self.log.slot_mut(header.sequence) else { return };
        self.bodies.journal(&header.digest, self.output);
        self.output.record(Record::PrePrepare((*header).clone()));
        slot.header = Some(Header { signed: header, accepted: true });
    }
}
