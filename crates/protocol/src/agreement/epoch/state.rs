//! A replica's progress through a change of epoch, and the evidence that it keeps from earlier ones.

use pbft_crypto::PublicKey;
use pbft_message::{Chain, Epoch, Evidence, ReplicaId, SequenceNumber, Verified};
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of proofs kept from earlier epochs.
const MAX_PAST_EVIDENCE: usize = 100;

/// The state that concerns epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs {
    /// The end of the epoch, once the change is executed.
    pub end: Option<SequenceNumber>,
    /// A longer chain, and the time at which to switch to it even if batches of this epoch are still missing.
    pub(super) next: Option<(Chain, Duration)>,
    /// The peers that have announced a hand-off.
    pub(super) informed: BTreeSet<ReplicaId>,
    /// One proof for each accused key, oldest first.
    pub past_evidence: Vec<PastEvidence>,
}

/// The state of a replica whose key a change has removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retirement {
    pub(super) chain: Chain,
    /// The peers that have announced the hand-off.
    pub(super) informed: BTreeSet<ReplicaId>,
    pub(super) weak_quorum: usize,
}

impl Retirement {
    /// The chain that ends the replica's membership.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Whether the replica may stop. A correct peer then holds the hand-off durably, and will pass it on.
    pub fn is_complete(&self) -> bool {
        self.informed.len() >= self.weak_quorum
    }
}

/// A proof from an earlier epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PastEvidence {
    pub accused: PublicKey,
    pub epoch: Epoch,
    pub evidence: Verified<Evidence>,
}

impl Epochs {
    /// Whether `sequence` is known to be beyond the end of the epoch.
    pub fn is_void(&self, sequence: SequenceNumber) -> bool {
        self.end.is_some_and(|end| sequence > end)
    }

    /// Keeps a proof from an epoch of `chain`, unless there is one against the same key.
    pub fn keep_evidence(&mut self, chain: &Chain, epoch: Epoch, evidence: Verified<Evidence>) {
        let configuration = chain.head().history().find(|configuration| configuration.epoch() == epoch);
        let Some(accused) = configuration.and_then(|found| found.amended().replica(evidence.accused().0)) else { return };
        if self.past_evidence.iter().any(|known| known.accused == accused.signing_key) {
            return;
        }
        self.past_evidence.push(PastEvidence { accused: accused.signing_key, epoch, evidence });
        if self.past_evidence.len() > MAX_PAST_EVIDENCE {
            self.past_evidence.remove(0);
        }
    }
}
