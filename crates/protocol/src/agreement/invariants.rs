//! The relations between the parts of a replica's state that hold after every input.

use super::replica::Replica;
use crate::agreement::rules::log::Slot;
use pbft_invariant::{Checked, ensure, ensure_equal};
use pbft_message::SequenceNumber;

impl Replica {
    /// Checks the core's own bookkeeping, for tests and the simulator. It reads the whole state.
    #[doc(hidden)]
    pub fn check_invariants(&self) -> Checked {
        self.requests.check_invariants()?;
        self.bodies.check_invariants()?;
        self.check_checkpoints()?;
        self.check_ordering()?;
        self.check_view()?;
        for (sequence, slot) in self.log.slots() {
            self.check_slot(sequence, slot).map_err(|broken| format!("slot {sequence}: {broken}"))?;
        }
        Ok(())
    }

    fn check_ordering(&self) -> Checked {
        let ordering = &self.ordering;
        ensure(ordering.executed <= ordering.dispatched(), "only dispatched batches are executed")?;
        ensure(ordering.dispatched() <= ordering.frontier, "only batches up to the frontier are dispatched")?;
        ensure(self.context.voter.next_sequence() > self.log.low(), "the next proposal is above h")?;
        for certificate in ordering.committed_above(SequenceNumber::GENESIS) {
            ensure(
                ordering.committed(certificate.sequence) == Some(certificate),
                "commit certificates are filed by sequence number",
            )?;
        }
        Ok(())
    }

    fn check_checkpoints(&self) -> Checked {
        let (checkpoints, log) = (&self.checkpoints, &self.log);
        ensure_equal(
            "the low watermark",
            log.low(),
            checkpoints.stable().map_or(SequenceNumber::GENESIS, |stable| stable.sequence),
        )?;
        ensure(checkpoints.votes().all(|vote| log.contains(vote.sequence)), "checkpoint votes are between the watermarks")?;
        let are_above = self.later_checkpoints.iter().all(|checkpoint| checkpoint.sequence > log.high());
        ensure(are_above, "the checkpoints that are set aside are above H")?;
        ensure(checkpoints.own().keys().all(|sequence| *sequence > log.low()), "the replica's own checkpoints are above h")
    }

    fn check_view(&self) -> Checked {
        let changes = &self.view_changes;
        ensure(self.context.voter.opened() <= Some(self.view()), "no later view is open for proposals")?;
        ensure(changes.own().is_none_or(|own| own.view <= self.view()), "the replica has left the views below its view-change")?;
        ensure(changes.received().iter().all(|(sender, change)| change.replica == *sender), "view-changes are filed by signer")
    }

    fn check_slot(&self, sequence: SequenceNumber, slot: &Slot) -> Checked {
        ensure(self.log.contains(sequence), "it is between the watermarks")?;
        for (sender, (prepare, _)) in &slot.prepares {
            ensure(prepare.replica == *sender && prepare.sequence == sequence, "prepares are filed by signer and slot")?;
        }
        for (sender, commit) in &slot.commits {
            ensure(commit.replica == *sender && commit.sequence == sequence, "commits are filed by signer and slot")?;
        }
        if let Some(tally) = self.waiting_votes.tally(&self.log, sequence) {
            let agree = tally.waiting().all(|vote| tally.waiting_votes_agree_with(vote.key().view, vote.digest));
            ensure(agree, "unverified votes share a view and a digest")?;
        }
        if let Some(header) = slot.accepted() {
            ensure(header.sequence == sequence && header.view <= self.view(), "the proposal is for this slot and no later view")?;
            let own = slot.own_prepare.as_ref().filter(|own| own.view == header.view);
            ensure(own.is_none_or(|own| own.digest == header.digest), "the replica's prepare is for the accepted proposal")?;
        }
        if let Some(commit) = &slot.own_commit {
            let prepared = slot.prepared.as_ref().map(|certificate| (certificate.view, certificate.digest));
            ensure_equal("the certificate behind the replica's commit", prepared, Some((commit.view, commit.digest)))?;
        }
        Ok(())
    }
}
