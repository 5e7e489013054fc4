//! The window, which limits the work that a faulty primary can leave for others to fetch and execute (R19).
//!
//! A backup limits the unexecuted batches itself, because a limit at the primary would bind only a correct one. The timers watch
//! only commits, but clients wait for execution, and a new primary inherits every accepted batch.

use super::waiting::WaitingVotes;
use crate::agreement::bodies::Bodies;
use crate::agreement::config::Limits;
use crate::agreement::context::Context;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use pbft_crypto::Digest;
use pbft_message::{NULL_DIGEST, PrePrepare, SequenceNumber};

/// The batches that a backup has accepted and not yet executed.
pub(crate) struct Window<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub bodies: &'a Bodies,
    pub ordering: &'a Ordering,
    pub waiting_votes: &'a WaitingVotes,
}

impl Window<'_> {
    /// Whether a backup may accept this new proposal.
    pub fn admits(&self, header: &PrePrepare) -> bool {
        header.digest == NULL_DIGEST || self.is_accepted_elsewhere(header) || self.has_room_for(header)
    }

    /// Under a faulty primary, one of f other backups is correct, so the proposal has fitted some correct backup's window. A slow
    /// or restarted backup thus still votes.
    fn is_accepted_elsewhere(&self, header: &PrePrepare) -> bool {
        let tally = self.waiting_votes.tally(self.log, header.sequence);
        let senders = tally.into_iter().flat_map(|tally| tally.prepare_senders_for(header));
        let backups = senders.filter(|sender| *sender != header.replica).count();
        backups >= self.context.members().max_faulty() || self.ordering.committed(header.sequence).is_some()
    }

    /// The window holds one pipeline of full batches, or two of smaller ones: one that is being agreed, and one that executes.
    fn has_room_for(&self, header: &PrePrepare) -> bool {
        let pipeline = self.context.config.limits.pipeline.max(Limits::default().pipeline) as usize;
        let max_batches = pipeline.saturating_mul(2);
        let full_batch = self.context.parameters().max_batch_bytes;
        let max_bytes = pipeline.saturating_mul(full_batch);

        let first = self.ordering.executed.max(self.log.low()).next();
        let mut batches = 1_usize;
        let mut bytes = self.bodies.size(&header.digest);
        for sequence in first.0..header.sequence.0 {
            let digest = self.final_batch(SequenceNumber(sequence));
            batches = batches.saturating_add(usize::from(digest != Some(NULL_DIGEST)));
            // Other backups may have been given a full batch, whatever was proposed to this one.
            bytes = bytes.saturating_add(digest.map_or(full_batch, |digest| self.bodies.size(&digest)));
            if batches > max_batches || bytes > max_bytes {
                return false;
            }
        }
        true
    }

    /// The batch that will execute at `sequence`, if that is certain and its body is held.
    fn final_batch(&self, sequence: SequenceNumber) -> Option<Digest> {
        let digest = self.ordering.committed_digest(sequence).or_else(|| self.lacks_only_primary(sequence))?;
        self.bodies.holds(&digest).then_some(digest)
    }

    /// The batch for which quorum - 1 backups have sent COMMIT. A faulty primary can commit it at will, and cannot undo it.
    fn lacks_only_primary(&self, sequence: SequenceNumber) -> Option<Digest> {
        let tally = self.waiting_votes.tally(self.log, sequence)?;
        let header = tally.slot.accepted()?;
        let backups = tally.commit_senders(header.view, header.digest).filter(|sender| *sender != header.replica).count();
        (backups.saturating_add(1) >= self.context.members().quorum()).then_some(header.digest)
    }
}
