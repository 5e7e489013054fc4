//! Halting on an alarm, repairing a diverged state, and resuming voting (R9, R16).

use crate::agreement::alarm::Alarm;
use crate::agreement::context::Context;
use crate::agreement::effects::Event;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::timers::Timer;
use crate::agreement::voting::Repair;
use pbft_message::{RecoveryResponse, ReplicaId, SequenceNumber, VerifiedMessage};

impl Replica {
    pub(crate) fn halt(&mut self, alarm: Alarm) {
        self.context.voting.halt(alarm, &mut self.output);
    }

    /// Advances a requested repair when a suitable certified state is installed.
    pub(crate) fn repair_installed(&mut self, sequence: SequenceNumber) {
        if self.context.min_repair_checkpoint(&self.checkpoints).is_some_and(|min| sequence >= min) {
            self.context.voting.repair = Repair::Installed(sequence);
        }
    }

    /// Completes a repair when a snapshot of the certified state is durable. Votes may then rest on it.
    pub(crate) fn repair_durable(&mut self, sequence: SequenceNumber) {
        if !matches!(self.context.voting.repair, Repair::Installed(installed) if sequence >= installed) {
            return;
        }
        self.context.voting.halted = None;
        self.context.voting.repair = Repair::None;
        self.output.record(Record::Repaired);
        self.output.report(Event::Repaired { sequence });
        if self.context.is_voting() {
            // As after a restart, a primary that may have proposed leaves its view first (R15).
            self.resume_voting();
        }
    }

    /// Casts the votes that this replica skipped while it was not voting.
    pub(super) fn catch_up_on_votes(&mut self) {
        let computed: Vec<SequenceNumber> = self.checkpoints.computed().keys().copied().collect();
        for sequence in computed {
            self.rules().send_checkpoint(sequence);
        }
        let known: Vec<SequenceNumber> = self.log.slots().filter(|(_, slot)| slot.header.is_some()).map(|(s, _)| s).collect();
        for sequence in known {
            self.try_accept(sequence);
            let Some(slot) = self.log.slot(sequence) else { continue };
            if !slot.has_voted_in(self.context.view()) && self.fast_path.is_prepare_useful(&self.context) {
                self.rules().send_prepare(sequence);
            }
            self.count_prepares(sequence);
        }
    }

    /// Whether a recovering replica handles this message: responses, peers' queries, and evidence, which is sent only once.
    pub(crate) const fn accepts_while_recovering(message: &VerifiedMessage) -> bool {
        matches!(
            message,
            VerifiedMessage::Witness(_)
                | VerifiedMessage::Status(_)
                | VerifiedMessage::Pace(_)
                | VerifiedMessage::FetchBody { .. }
                | VerifiedMessage::Body(_)
                | VerifiedMessage::HandOffs(_)
                | VerifiedMessage::Evidence(_)
        )
    }

    pub(crate) fn on_recovery_response(&mut self, from: ReplicaId, response: &RecoveryResponse) -> Result<(), Rejection> {
        let waited = self.context.is_recovering();
        let Some(recovery) = &mut self.context.voting.recovery else { return Err(Rejection::Unsolicited) };
        let is_answer = response.asked == recovery.asked;
        if is_answer {
            recovery.answered.insert(from);
        }
        if self.rollback_check().has_lost_votes(&response.votes) {
            self.halt(Alarm::RolledBack(from));
        }
        if waited && !self.context.is_recovering() {
            if self.context.is_voting() {
                self.output.report(Event::Recovered);
            }
            self.resume_voting();
            // Peers that have just responded sent no batches, and ignore a status until their rate limit allows another answer.
            self.timers.set(Timer::Status, self.context.now.monotonic.saturating_add(self.context.answer_gap()));
        }
        if is_answer { Ok(()) } else { Err(Rejection::Stale) }
    }
}

impl Context {
    /// Whether a diverged replica handles this message: it serves peers, and accepts stable certificates during a repair.
    pub const fn accepts_while_diverged(&self, message: &VerifiedMessage) -> bool {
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
    pub fn min_repair_checkpoint(&self, checkpoints: &Checkpoints) -> Option<SequenceNumber> {
        let (Alarm::Diverged(sequence) | Alarm::ReplayDiffers(sequence)) = self.voting.halted? else { return None };
        let signed = checkpoints.own().keys().next_back().copied();
        (self.voting.repair == Repair::Asked).then_some(signed.map_or(sequence, |signed| signed.max(sequence)))
    }
}
