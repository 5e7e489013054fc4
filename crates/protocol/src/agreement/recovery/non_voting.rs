//! Halting on an alarm, repairing a diverged state, and resuming voting (R9, R16).

use super::state::{NonVotingReason, Repair};
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::Event;
use crate::agreement::record::Record;
use crate::agreement::replica::Replica;
use pbft_message::{SequenceNumber, VerifiedMessage};

impl Replica {
    /// The reason why this replica does not vote, or `None` if it votes.
    pub fn non_voting_reason(&self) -> Option<NonVotingReason> {
        match self.voting.halted {
            _ if self.voting.learner || self.retirement().is_some() => Some(NonVotingReason::Learner),
            Some(alarm) if self.voting.repair == Repair::None => Some(NonVotingReason::Halted(alarm)),
            Some(alarm) => Some(NonVotingReason::Repairing(alarm)),
            None => self.is_recovering().then_some(NonVotingReason::Recovering),
        }
    }

    pub(crate) fn is_voting(&self) -> bool {
        self.non_voting_reason().is_none()
    }

    /// Stops voting, so that this replica neither contradicts its earlier votes nor spreads a wrong state. An alarm that cannot
    /// be repaired replaces one that can.
    pub(crate) fn halt(&mut self, alarm: Alarm) {
        let is_stronger = self.voting.halted.is_none_or(|known| known.is_repairable() && !alarm.is_repairable());
        // The state installed by a repair has failed too, before it became durable.
        let repair_failed = matches!(self.voting.repair, Repair::Installed(_));
        if is_stronger || repair_failed {
            self.voting.halted = Some(alarm);
            self.voting.repair = Repair::None;
            self.output.record(Record::Halted(alarm));
            self.report(Event::Alarm(alarm));
        }
    }

    /// Whether the local state is untrustworthy. Nothing more is executed on it, and no batches are accepted.
    pub(crate) fn has_diverged(&self) -> bool {
        self.voting.halted.is_some_and(Alarm::is_repairable) && !matches!(self.voting.repair, Repair::Installed(_))
    }

    /// Whether a diverged replica handles this message: it serves peers, and accepts stable certificates during a repair.
    pub(crate) const fn accepts_while_diverged(&self, message: &VerifiedMessage) -> bool {
        match message {
            VerifiedMessage::Witness(_)
            | VerifiedMessage::Status(_)
            | VerifiedMessage::FetchBody { .. }
            | VerifiedMessage::HandOffs(_)
            | VerifiedMessage::Evidence(_) => true,
            VerifiedMessage::Stable(_) => matches!(self.voting.repair, Repair::Asked),
            _ => false,
        }
    }

    /// The lowest checkpoint that a requested repair may install. It is not below the divergence, nor below a checkpoint that
    /// this replica signed, because it must never sign a second one for the same sequence number.
    pub(crate) fn min_repair_checkpoint(&self) -> Option<SequenceNumber> {
        let (Alarm::Diverged(sequence) | Alarm::ReplayDiffers(sequence)) = self.voting.halted? else { return None };
        let signed = self.checkpoints.own.keys().next_back().copied();
        (self.voting.repair == Repair::Asked).then_some(signed.map_or(sequence, |signed| signed.max(sequence)))
    }

    /// Advances a requested repair when a suitable certified state is installed.
    pub(crate) fn repair_installed(&mut self, sequence: SequenceNumber) {
        if self.min_repair_checkpoint().is_some_and(|min| sequence >= min) {
            self.voting.repair = Repair::Installed(sequence);
        }
    }

    /// Completes a repair when a snapshot of the certified state is durable. Votes may then rest on it.
    pub(crate) fn repair_durable(&mut self, sequence: SequenceNumber) {
        if !matches!(self.voting.repair, Repair::Installed(installed) if sequence >= installed) {
            return;
        }
        self.voting.halted = None;
        self.voting.repair = Repair::None;
        self.output.record(Record::Repaired);
        self.report(Event::Repaired { sequence });
        if self.is_voting() {
            // As after a restart, a primary that may have proposed leaves its view first (R15).
            self.resume_voting();
        }
    }

    /// Casts the votes that this replica skipped while it was not voting.
    pub(super) fn catch_up_on_votes(&mut self) {
        for (sequence, digest) in self.checkpoints.computed.clone() {
            self.sign_checkpoint(sequence, digest);
        }
        let known: Vec<SequenceNumber> = self.log.slots().filter(|(_, slot)| slot.header.is_some()).map(|(s, _)| s).collect();
        for sequence in known {
            self.try_accept(sequence);
            let Some(slot) = self.log.slot(sequence) else { continue };
            let accepted = slot.accepted().filter(|header| header.view == self.view && slot.own_prepare.is_none()).cloned();
            if let Some(header) = accepted.filter(|header| self.ordering.other_committed(header).is_none()) {
                self.send_prepare(&header);
            }
            self.try_prepared(sequence);
        }
    }
}
