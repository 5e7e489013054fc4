//! Checkpoints: a quorum certifies the state at a sequence number, so that the log up to it can be dropped (R9).

pub(super) mod state;

pub(crate) use state::Checkpoints;

use super::Rules;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred, Event};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use pbft_crypto::Digest;
use pbft_invariant::invariant;
use pbft_message::{Checkpoint, Message, SequenceNumber, Signed, StableCertificate, Verified};

impl Rules<'_> {
    /// Records the digest of this replica's state at a checkpoint. Halts if it differs from one that is certified or signed.
    pub fn record_state(&mut self, sequence: SequenceNumber, digest: Digest) {
        invariant!(sequence <= self.ordering.executed, "a state is recorded only once it is executed (R9)");
        if let Some(stable) = self.checkpoints.stable.as_ref().filter(|stable| stable.sequence == sequence) {
            if stable.digest != digest {
                self.voting.halt(Alarm::Diverged(sequence), self.output);
            }
        } else if let Some(signed) = self.checkpoints.own.get(&sequence) {
            if signed.digest != digest {
                self.voting.halt(Alarm::ReplayDiffers(sequence), self.output);
            }
        } else if sequence > self.log.low() {
            self.checkpoints.computed.insert(sequence, digest);
        }
    }

    /// Sends CHECKPOINT for the recorded state at `sequence`, at most once.
    ///
    /// Keeps *durable first*.
    pub fn send_checkpoint(&mut self, sequence: SequenceNumber) {
        if !self.is_voting() || self.checkpoints.own.contains_key(&sequence) {
            return;
        }
        let Some(digest) = self.checkpoints.computed.get(&sequence).copied() else { return };
        invariant!(sequence >= self.log.low().next(), "a stable checkpoint has dropped the states that it covers (R9)");
        let checkpoint = self.voter.signer.sign(Checkpoint { sequence, digest, replica: self.voter.id() });
        self.checkpoints.own.insert(sequence, checkpoint.clone());

        let checkpoint = checkpoint.into_inner();
        self.output.record(Record::Checkpoint(checkpoint.clone()));
        self.output.await_durable(Deferred::Checkpoint(sequence));
        self.output.after(Action::Broadcast(Message::Checkpoint(checkpoint)));
    }

    /// Counts this replica's own CHECKPOINT, now that it is durable, and returns it.
    pub fn checkpoint_durable(&mut self, sequence: SequenceNumber) -> Option<Checkpoint> {
        let own = self.checkpoints.own.get(&sequence)?;
        invariant!(
            self.checkpoints.votes_at(sequence).all(|vote| vote.replica != own.replica),
            "a CHECKPOINT has not counted before it is durable (R15)"
        );
        self.checkpoints.votes.entry(sequence).or_default().insert(own.replica, own.clone());
        Some(***own)
    }

    /// Logs another replica's CHECKPOINT.
    pub fn record_checkpoint(&mut self, checkpoint: Verified<Signed<Checkpoint>>) -> Result<(), Rejection> {
        let Checkpoint { sequence, digest, replica } = **checkpoint;
        invariant!(replica != self.voter.id(), "a replica's own CHECKPOINT counts only through its journal (R15)");
        if sequence <= self.log.low() {
            return Err(Rejection::Stale);
        }
        if sequence > self.log.high() || !sequence.0.is_multiple_of(self.members.parameters.checkpoint_interval) {
            return Err(Rejection::OutsideWatermarks);
        }
        let known = self.checkpoints.votes_at(sequence).find(|vote| vote.replica == replica);
        if known.is_some_and(|known| known.digest == digest) {
            return Err(Rejection::Duplicate);
        }
        if known.is_some() {
            self.output.report(Event::Alarm(Alarm::TwoCheckpoints(sequence, replica)));
            return Err(Rejection::ConflictingVote);
        }
        self.checkpoints.votes.entry(sequence).or_default().insert(replica, checkpoint);
        Ok(())
    }

    /// The certificate that the state of `vote` is *stable*: matching CHECKPOINTs of a quorum.
    pub fn stable(&self, vote: &Checkpoint) -> Option<Verified<StableCertificate>> {
        let matching = || self.checkpoints.votes_at(vote.sequence).filter(|other| other.digest == vote.digest);
        if matching().count() < self.members.quorum() {
            return None;
        }
        Verified::<StableCertificate>::assemble(vote, matching(), self.members)
    }

    /// Moves h to a stable checkpoint, whether or not execution has reached it, and drops the log up to there.
    ///
    /// Keeps *commits survive*: f + 1 correct replicas hold the state, and a view change starts above it.
    pub fn advance_watermarks(&mut self, certificate: Verified<StableCertificate>) {
        let sequence = certificate.sequence;
        if sequence <= self.log.low() {
            return;
        }
        invariant!(self.is_low_watermark_certified(), "h has moved only with a stable certificate (R9)");
        self.halt_if_diverged(&certificate);
        self.output.record(Record::Stable((*certificate).clone()));

        self.log.advance(sequence);
        self.voter.next_sequence = self.voter.next_sequence.max(sequence.next());
        self.checkpoints.stable = Some(certificate.clone());
        self.checkpoints.own = self.checkpoints.own.split_off(&sequence.next());
        self.checkpoints.computed = self.checkpoints.computed.split_off(&sequence.next());
        self.checkpoints.votes = self.checkpoints.votes.split_off(&sequence.next());

        self.output.at_once(Action::Stable(certificate));
        self.output.report(Event::StableCheckpoint { sequence });
    }

    /// Halts if this replica has signed or computed another digest than the certified one.
    pub fn halt_if_diverged(&mut self, certificate: &StableCertificate) {
        let sequence = certificate.sequence;
        let signed = self.checkpoints.own.get(&sequence).map(|own| own.digest);
        let computed = self.checkpoints.computed.get(&sequence).copied();
        if signed.into_iter().chain(computed).any(|digest| digest != certificate.digest) {
            self.voting.halt(Alarm::Diverged(sequence), self.output);
        }
    }

    pub(super) fn is_low_watermark_certified(&self) -> bool {
        self.log.low() == self.checkpoints.stable().map_or(SequenceNumber::GENESIS, |stable| stable.sequence)
    }
}
