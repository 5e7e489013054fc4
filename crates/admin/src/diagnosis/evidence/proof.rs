//! Evidence together with the epoch in which it is valid.

use crate::ceremony::Names;
use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Chain, Epoch, Evidence, EvidenceKind, Invalid};

/// Verified evidence, and the hand-offs that lead from the genesis to its epoch.
#[derive(Clone, Debug)]
pub struct Proof {
    /// The chain that ends with the epoch of the evidence.
    pub chain: Chain,
    /// The signed messages.
    pub evidence: Evidence,
}

impl Proof {
    /// Verifies evidence from any epoch of `chain`.
    pub fn verify(chain: &Chain, epoch: Epoch, evidence: Evidence) -> Result<Self, Invalid> {
        let chain = chain.up_to(epoch).ok_or(Invalid::NoEvidence("it is from an unknown epoch"))?;
        let evidence = Authenticator::for_chain(chain.clone()).verify_evidence(evidence)?.into_inner();
        Ok(Self { chain, evidence })
    }

    /// The signing key of the accused replica. Unlike its id, it means the same in every epoch.
    pub fn accused_key(&self) -> Option<PublicKey> {
        self.chain.head().amended().replica(self.evidence.accused().0).map(|entry| entry.signing_key)
    }

    /// The name of the organisation that owns that key.
    pub fn organisation(&self, names: &Names) -> Option<String> {
        names.following(&self.chain).of_key(self.accused_key()?)
    }

    /// Describes the offence in one sentence.
    pub fn describe(&self, names: &Names) -> String {
        let owner = self.organisation(names).map(|name| format!("; the replica belongs to {name}")).unwrap_or_default();
        match (self.chain.epoch(), self.accused_key()) {
            (Epoch(epoch @ 1..), Some(key)) => format!("{} of epoch {epoch}, with key {key}{owner}", describe(&self.evidence)),
            _ => describe(&self.evidence) + &owner,
        }
    }
}

/// Describes the proven offence in one sentence.
fn describe(evidence: &Evidence) -> String {
    let (accused, view, sequence) = evidence.accused();
    let place = match sequence {
        Some(sequence) => format!("view {view}, sequence number {sequence}"),
        None => format!("view {view}"),
    };
    format!("replica {accused} signed {}, for {place}", describe_kind(evidence.kind()))
}

/// Describes the messages that prove an offence.
pub const fn describe_kind(kind: EvidenceKind) -> &'static str {
    match kind {
        EvidenceKind::TwoPrePrepares => "two pre-prepares with different digests",
        EvidenceKind::TwoPrepares => "two prepares with different digests",
        EvidenceKind::TwoCommits => "two commits with different digests",
        EvidenceKind::TwoViewChanges => "two different view change messages",
        EvidenceKind::TwoNewViews => "two different new-view messages",
        EvidenceKind::HiddenPrepared => "a commit, and a later view change message that omits its prepared certificate",
        EvidenceKind::InvalidBatch => "a pre-prepare of an invalid batch",
        EvidenceKind::FalseNewView => "a new-view message whose pre-prepares do not follow from its view change messages",
    }
}
