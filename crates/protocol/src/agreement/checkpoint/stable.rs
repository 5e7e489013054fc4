//! When a replica tries the steps of a checkpoint, and the work that a stable one resumes (R9).

use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Checkpoint, SequenceNumber, Signed, StableCertificate, Verified};

impl Replica {
    pub(crate) fn own_checkpoint_durable(&mut self, sequence: SequenceNumber) {
        if let Some(own) = self.rules().checkpoint_durable(sequence) {
            self.try_stable(&own);
        }
    }

    pub(crate) fn on_checkpoint(&mut self, checkpoint: Verified<Signed<Checkpoint>>) -> Result<(), Rejection> {
        let vote = **checkpoint;
        if vote.sequence > self.log.high() && vote.sequence.0.is_multiple_of(self.context.parameters().checkpoint_interval) {
            return self.on_later_checkpoint(checkpoint);
        }
        self.rules().record_checkpoint(checkpoint)?;
        self.try_stable(&vote);
        Ok(())
    }

    /// Keeps a checkpoint above H. With a weak quorum of them, sends a status now: the answers bring the stable certificate.
    fn on_later_checkpoint(&mut self, checkpoint: Verified<Signed<Checkpoint>>) -> Result<(), Rejection> {
        self.later_checkpoints.insert(checkpoint)?;
        if self.later_checkpoints.iter().count() >= self.context.members().weak_quorum() {
            self.timers.set(Timer::Status, self.context.now.monotonic);
        }
        Ok(())
    }

    fn try_stable(&mut self, vote: &Checkpoint) {
        if let Some(certificate) = self.rules().stable(vote) {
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
        self.rules().advance_watermarks(certificate);
        self.follow_watermarks();
        self.collect_garbage();
        self.dispatch();
        self.retry_parked();
        // The new-view may have been waiting for a body that is no longer needed (R12).
        self.try_new_view();
    }

    /// Logs the checkpoints that H has reached, which may move it again, and drops the unverified votes that h has passed.
    pub(crate) fn follow_watermarks(&mut self) {
        for checkpoint in self.later_checkpoints.take_through(self.log.high()) {
            let vote = **checkpoint;
            // Some may be stale by now.
            let _ = self.rules().record_checkpoint(checkpoint);
            if let Some(certificate) = self.rules().stable(&vote) {
                self.rules().advance_watermarks(certificate);
                self.follow_watermarks();
            }
        }
        self.waiting_votes.prune(self.log.low());
    }
}
