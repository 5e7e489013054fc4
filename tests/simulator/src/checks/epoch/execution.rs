//! Checks that correct replicas agree on the batches, pass them to their executors in order, and compute the same states.

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::checks::promises::digest_of;
use crate::checks::votes::VoteKind;
use pbft_crypto::Digest;
use pbft_message::{NULL_DIGEST, Reply, SequenceNumber};
use pbft_protocol::agreement::Replica;
use pbft_protocol::execution::Ordered;

/// The number of recent batches whose view is remembered. It exceeds the number that can await execution.
const TRACKED_VIEWS: usize = 64;

impl Checker {
    /// Checks a batch that a correct replica passes to its executor.
    pub fn ordered(&mut self, id: u32, ordered: &Ordered, replica: &Replica) {
        let sequence = ordered.sequence;
        let expected = self.replicas[id as usize].next;
        self.expect(sequence == expected, Invariant::ExecutedOnceInOrder, || {
            format!("replica {id} executes {sequence}; expected {expected}")
        });
        let model = &mut self.replicas[id as usize];
        model.next = sequence.next();
        model.ordered_in.insert(sequence, ordered.view);
        if model.ordered_in.len() > TRACKED_VIEWS {
            model.ordered_in.pop_first();
        }
        // A switch passes the epoch's last batches all at once.
        if self.is_current(replica) {
            self.check_lag(id, sequence);
        }
        self.agreed(id, sequence, digest_of(ordered.body.as_deref()));
    }

    /// The next sequence number that a correct replica will pass to its executor.
    pub fn next_of(&mut self, id: u32) -> &mut SequenceNumber {
        &mut self.replicas[id as usize].next
    }

    /// Whether a replica's core is in this epoch and has not left it.
    pub fn is_current(&self, replica: &Replica) -> bool {
        replica.chain().epoch() == self.chain().epoch() && replica.retirement().is_none()
    }

    /// Checks that all replicas commit the same digest at a sequence number.
    pub(super) fn agreed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let agreed = *self.committed.entry(sequence).or_insert(digest);
        self.expect(agreed == digest, Invariant::Agreement, || {
            format!("replica {id} committed {} at {sequence}, but another replica committed {}", digest.short(), agreed.short())
        });
    }

    pub(super) fn agreed_digest(&self, sequence: SequenceNumber) -> Option<Digest> {
        self.committed.get(&sequence).copied()
    }

    /// The highest sequence number at which a non-null batch is committed.
    pub fn last_with_requests(&self) -> SequenceNumber {
        let last = self.committed.iter().rev().find(|(_, digest)| **digest != NULL_DIGEST);
        last.map(|(sequence, _)| *sequence).unwrap_or_default()
    }

    /// The highest batch that is committed with the help of this replica's COMMIT. Its reads must wait for that batch (R21).
    pub fn highest_supported(&self, id: u32) -> SequenceNumber {
        let has_voted = |(sequence, view): &(&SequenceNumber, &_)| {
            self.votes.get(&(id, VoteKind::Commit, **view, **sequence)) == self.committed.get(sequence)
        };
        self.committed_in.iter().rfind(has_voted).map_or(self.chain().start(), |(sequence, _)| *sequence)
    }

    /// Checks the view in a reply from a correct replica that has executed all batches up to `executed`.
    pub fn replied(&self, id: u32, reply: &Reply, executed: SequenceNumber) {
        let model = &self.replicas[id as usize];
        let views = model.ordered_in.get(&executed).copied().unwrap_or_default()..=model.view;
        self.expect(views.contains(&reply.view), Invariant::AnswersAreRight, || {
            format!("replica {id} replies with view {}; expected a view in {views:?}", reply.view)
        });
    }

    /// Checks the state digest that a correct replica computed at a checkpoint.
    pub fn computed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let known = *self.computed.entry(sequence).or_insert(digest);
        self.expect(known == digest, Invariant::SameState, || {
            format!("replica {id} computed state {} at {sequence}, but another replica computed {}", digest.short(), known.short())
        });
    }

    /// Runs the cheap checks after every event of a correct replica.
    pub fn observe(&mut self, id: u32, replica: &Replica) {
        let model = &mut self.replicas[id as usize];
        let (view, low, executed) = (replica.view(), replica.low_watermark(), replica.executed());
        let went_back = view < model.view || low < model.low || executed < model.executed;
        let before = (model.view, model.low, model.executed);
        let moved = low != model.low;
        (model.view, model.low, model.executed) = (view, low, executed);
        self.expect(!went_back, Invariant::NothingGoesBack, || {
            format!("replica {id} went back from {before:?} to view {view}, h {low}, executed {executed}")
        });
        if moved {
            let proven = replica.stable_certificate().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
            self.expect(proven == low, Invariant::WatermarksFollowCertificates, || {
                format!("replica {id} has h {low} with a certificate for {proven}")
            });
        }
        self.expect_faulty_primary_suspected(id, replica);
        if let Some(alarm) = replica.halted() {
            self.alarm(id, view, alarm);
        }
    }

    /// Checks that a state that a correct replica installed is ahead of its own.
    pub fn installed(&mut self, id: u32, sequence: SequenceNumber) {
        *self.suspicions.installs.entry(id).or_default() += 1;
        let next = self.replicas[id as usize].next;
        self.expect(sequence >= next, Invariant::TransferForgetsNothing, || {
            format!("replica {id} installs the state at {sequence}, although its next batch is {next}")
        });
        self.replicas[id as usize].next = sequence.next();
    }
}
