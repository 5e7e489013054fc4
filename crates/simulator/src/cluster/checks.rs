//! The invariants of agreement and of changes of membership, and the record of what correct replicas have done.

use crate::checks::{Invariant, Violation};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Chain, Epoch, Message, SequenceNumber, View};
use std::collections::{BTreeMap, BTreeSet};

/// A situation that the seeds must reach for their passing to mean anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    VoidBatch,
    SleptThroughTwoEpochs,
    CrashBeforeHandOffIsDurable,
    CrashAfterHandOffIsDurable,
    ViewChangeWhileChangeIsPending,
    LiarEvicted,
    KeysRotated,
    BadChangeRefused,
    RestartFromSnapshotOfLaterEpoch,
    FalseAttestation,
    ReceiptOfLaterEpoch,
    StaleReadAnswer,
}

#[cfg(test)]
impl Situation {
    pub const ALL: [Self; 12] = [
        Self::VoidBatch,
        Self::SleptThroughTwoEpochs,
        Self::CrashBeforeHandOffIsDurable,
        Self::CrashAfterHandOffIsDurable,
        Self::ViewChangeWhileChangeIsPending,
        Self::LiarEvicted,
        Self::KeysRotated,
        Self::BadChangeRefused,
        Self::RestartFromSnapshotOfLaterEpoch,
        Self::FalseAttestation,
        Self::ReceiptOfLaterEpoch,
        Self::StaleReadAnswer,
    ];
}

/// The signer, epoch, kind, view and sequence number for which a correct replica signs one digest.
type Promise = (PublicKey, Epoch, &'static str, View, SequenceNumber);

pub struct Checks {
    pub violation: Option<Violation>,
    pub reached: BTreeSet<Situation>,
    /// The number of states that correct replicas have fetched and installed.
    pub transfers: u64,
    /// The longest chain that any correct replica holds.
    pub chain: Chain,
    /// The digests of the changes that enough operators signed and a quorum was ready for.
    pub legitimate: BTreeSet<Digest>,
    /// The epoch that ordered each executed batch, and its digest.
    executed: BTreeMap<SequenceNumber, (Epoch, Digest)>,
    checkpoints: BTreeMap<SequenceNumber, Digest>,
    promises: BTreeMap<Promise, Digest>,
}

impl Checks {
    pub fn new(chain: Chain) -> Self {
        let (reached, legitimate, executed, checkpoints, promises) = Default::default();
        Self { violation: None, reached, transfers: 0, chain, legitimate, executed, checkpoints, promises }
    }

    pub fn expect(&mut self, holds: bool, invariant: Invariant, detail: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(Violation { invariant, detail: detail() });
        }
    }

    /// A correct replica or client has adopted this chain.
    pub fn adopted(&mut self, chain: &Chain) {
        let common = chain.epoch().min(self.chain.epoch());
        let ends = |chain: &Chain| chain.up_to(common).map(|part| (part.start(), part.first_view(), part));
        self.expect(ends(chain) == ends(&self.chain), Invariant::Agreement, || {
            format!("two configurations for epoch {}", common.0)
        });
        let is_legitimate = chain.head().history().all(|next| next.epoch() == Epoch(0) || self.legitimate.contains(&next.digest()));
        self.expect(is_legitimate, Invariant::CertificatesAreSound, || {
            format!("epoch {} follows a forged change", chain.epoch().0)
        });
        if chain.epoch() > self.chain.epoch() {
            self.chain = chain.clone();
        }
    }

    pub fn executed(&mut self, epoch: Epoch, sequence: SequenceNumber, batch: Digest, checkpoint: Option<Digest>) {
        let known = *self.executed.entry(sequence).or_insert((epoch, batch));
        self.expect(known == (epoch, batch), Invariant::Agreement, || format!("at {sequence}: {known:?} and {:?}", (epoch, batch)));
        if let Some(digest) = checkpoint {
            let known = *self.checkpoints.entry(sequence).or_insert(digest);
            self.expect(known == digest, Invariant::SameState, || format!("two states at {sequence}"));
        }
    }

    /// Checks that each executed batch was ordered by the epoch to which its sequence number belongs.
    pub fn expect_no_void_execution(&mut self) {
        let is_void =
            |(sequence, (epoch, _)): &(&SequenceNumber, &(Epoch, Digest))| self.chain.after(sequence.minus(1)).epoch() != *epoch;
        let void = self.executed.iter().find(is_void).map(|(sequence, (epoch, _))| (*sequence, *epoch));
        self.expect(void.is_none(), Invariant::Agreement, || format!("a batch beyond the end of its epoch ran: {void:?}"));
    }

    /// Records a correct replica's message. Returns whether it is a vote or a proposal.
    pub fn sent(&mut self, signer: PublicKey, epoch: Epoch, message: &Message) -> bool {
        let (view, sequence, digest) = match message {
            Message::PrePrepare { header, .. } => (header.view, header.sequence, header.digest),
            Message::Prepare { prepare, .. } => (prepare.view, prepare.sequence, prepare.digest),
            Message::Commit(commit) => (commit.view, commit.sequence, commit.digest),
            Message::Checkpoint(checkpoint) => (View(0), checkpoint.sequence, checkpoint.digest),
            _ => return false,
        };
        let promise = (signer, epoch, message.name(), view, sequence);
        let known = *self.promises.entry(promise).or_insert(digest);
        self.expect(known == digest, Invariant::NoContradiction, || format!("two digests for {promise:?}"));
        true
    }
}
