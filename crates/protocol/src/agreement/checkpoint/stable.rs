//! Signing checkpoints, collecting a quorum for them, and advancing the low watermark (R9).

use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred, Event};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_crypto::Digest;
use pbft_message::{Checkpoint, Message, SequenceNumber, Signed, StableCertificate, Verified};
use std::collections::BTreeMap;

impl Replica {
    /// Checks the executor's state digest against the certified or previously signed one, or signs it if it is new.
    pub(crate) fn on_own_checkpoint(&mut self, sequence: SequenceNumber, digest: Digest) {
        if let Some(stable) = self.checkpoints.stable.as_ref().filter(|stable| stable.sequence == sequence) {
            if stable.digest != digest {
                self.halt(Alarm::Diverged(sequence));
            }
            return;
        }
        if let Some(signed) = self.checkpoints.own.get(&sequence) {
            if signed.digest != digest {
                self.halt(Alarm::ReplayDiffers(sequence));
            }
            return;
        }
        if sequence > self.log.low() {
            self.checkpoints.computed.insert(sequence, digest);
            self.sign_checkpoint(sequence, digest);
        }
    }

    pub(crate) fn sign_checkpoint(&mut self, sequence: SequenceNumber, digest: Digest) {
        if !self.context.is_voting() || self.checkpoints.own.contains_key(&sequence) {
            return;
        }
        let checkpoint = self.context.signer.sign(Checkpoint { sequence, digest, replica: self.context.id() });
        self.checkpoints.own.insert(sequence, checkpoint.clone());
        let checkpoint = checkpoint.into_inner();
        self.output.record(Record::Checkpoint(checkpoint.clone()));
        self.output.await_durable(Deferred::Checkpoint(sequence));
        self.output.after(Action::Broadcast(Message::Checkpoint(checkpoint)));
    }

    pub(crate) fn own_checkpoint_durable(&mut self, sequence: SequenceNumber) {
        let Some(own) = self.checkpoints.own.get(&sequence).cloned() else { return };
        self.checkpoints.votes.entry(sequence).or_default().insert(own.replica, own.clone());
        self.try_stable(&own);
    }

    pub(crate) fn on_checkpoint(&mut self, checkpoint: Verified<Signed<Checkpoint>>) -> Result<(), Rejection> {
        let (sequence, sender) = (checkpoint.sequence, checkpoint.replica);
        if sequence <= self.log.low() {
            return Err(Rejection::Stale);
        }
        if sequence.0.checked_rem(self.context.genesis().parameters.checkpoint_interval) != Some(0) {
            return Err(Rejection::OutsideWatermarks);
        }
        if sequence > self.log.high() {
            return self.on_checkpoint_beyond(checkpoint);
        }
        let votes = self.checkpoints.votes.entry(sequence).or_default();
        if let Some(known) = votes.get(&sender) {
            if known.digest == checkpoint.digest {
                return Err(Rejection::Duplicate);
            }
            self.output.report(Event::Alarm(Alarm::TwoCheckpoints(sequence, sender)));
            return Err(Rejection::ConflictingVote);
        }
        votes.insert(sender, checkpoint.clone());
        self.try_stable(&checkpoint);
        Ok(())
    }

    /// Keeps a checkpoint above H. With a weak quorum of them, sends a status now: the answers bring the stable certificate.
    fn on_checkpoint_beyond(&mut self, checkpoint: Verified<Signed<Checkpoint>>) -> Result<(), Rejection> {
        let sender = checkpoint.replica;
        if self.checkpoints.beyond.get(&sender).is_some_and(|known| known.sequence >= checkpoint.sequence) {
            return Err(Rejection::Duplicate);
        }
        self.checkpoints.beyond.insert(sender, checkpoint);
        if self.checkpoints.beyond.len() >= self.context.genesis().weak_quorum() {
            self.timers.set(Timer::Status, self.context.now.monotonic);
        }
        Ok(())
    }

    fn try_stable(&mut self, vote: &Checkpoint) {
        let Some(votes) = self.checkpoints.votes.get(&vote.sequence) else { return };
        if let Some(certificate) = Verified::<StableCertificate>::assemble(vote, votes.values(), self.context.genesis()) {
            self.apply_stable(certificate);
        }
    }

    pub(crate) fn on_stable(&mut self, certificate: Verified<StableCertificate>) -> Result<(), Rejection> {
        if certificate.sequence <= self.log.low() {
            return Err(Rejection::Stale);
        }
        self.apply_stable(certificate);
        self.lag_detector().fetch_state_if_batch_is_gone();
        Ok(())
    }

    /// Applies a new stable checkpoint, and resumes the work that was waiting for it.
    fn apply_stable(&mut self, certificate: Verified<StableCertificate>) {
        self.advance_stable(certificate);
        self.collect_garbage();
        self.dispatcher().dispatch();
        self.retry_parked();
        // The new-view may have been waiting for a body that is no longer needed (R12).
        self.try_new_view();
    }

    /// Halts if this replica has signed or computed another digest than the certified one (R9).
    pub(crate) fn halt_if_diverged(&mut self, certificate: &StableCertificate) {
        let sequence = certificate.sequence;
        let signed = self.checkpoints.own.get(&sequence).map(|own| own.digest);
        let computed = self.checkpoints.computed.get(&sequence).copied();
        if signed.into_iter().chain(computed).any(|digest| digest != certificate.digest) {
            self.halt(Alarm::Diverged(sequence));
        }
    }

    /// Moves h to the certificate, whether or not execution has reached it (R9). The caller then runs `collect_garbage`.
    pub(crate) fn advance_stable(&mut self, certificate: Verified<StableCertificate>) {
        let sequence = certificate.sequence;
        if sequence <= self.log.low() {
            return;
        }
        self.halt_if_diverged(&certificate);
        self.output.record(Record::Stable((*certificate).clone()));
        self.checkpoints.stable = Some(certificate.clone());
        self.checkpoints.own = self.checkpoints.own.split_off(&sequence.next());
        self.checkpoints.computed = self.checkpoints.computed.split_off(&sequence.next());
        self.checkpoints.votes = self.checkpoints.votes.split_off(&sequence.next());
        self.log.advance(sequence);
        let high = self.log.high();
        let beyond = std::mem::take(&mut self.checkpoints.beyond);
        let (inside, beyond): (BTreeMap<_, _>, BTreeMap<_, _>) =
            beyond.into_iter().partition(|(_, checkpoint)| checkpoint.sequence <= high);
        self.checkpoints.beyond = beyond;
        self.proposer.next_sequence = self.proposer.next_sequence.max(sequence.next());
        self.output.at_once(Action::Stable(certificate));
        self.output.report(Event::StableCheckpoint { sequence });
        for checkpoint in inside.into_values() {
            // Some may be stale by now.
            let _ = self.on_checkpoint(checkpoint);
        }
    }
}
