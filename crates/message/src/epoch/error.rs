//! The reasons why a change or a hand-off is refused.

use super::limits::{MAX_EPOCH, MAX_NAME_BYTES};
use crate::{ClientId, Epoch, ReplicaId};
use pbft_crypto::{Digest, PublicKey, Signature};
use serde::{Deserialize, Serialize};

/// The reason why a [`ClusterAction`](super::ClusterAction) is refused. The cluster is then unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The change names another cluster.
    #[error("the proposal is for cluster {}, not for this one", .0.short())]
    OtherCluster(Digest),
    /// The change amends another configuration than the current one.
    #[error(
        "the proposal was written for epoch {}, but the cluster is in epoch {}: it was applied already or another change came \
         first; see pbft member list, and write a new proposal if needed",
        proposed.0, current.0
    )]
    Stale {
        /// The epoch in the change.
        proposed: Epoch,
        /// The current epoch.
        current: Epoch,
    },
    /// A change is ordered, and its epoch has not ended yet.
    #[error("another change is in progress: wait for it, then write a new proposal")]
    Pending,
    /// Fewer than k operators have signed, or some of them have withdrawn their approval.
    #[error(
        "{found} of the {required} required operators have signed, not counting withdrawn approvals: collect more signatures with \
         pbft proposal sign"
    )]
    TooFewSignatures {
        /// The number of distinct signers.
        found: u32,
        /// The threshold k.
        required: u32,
    },
    /// A key is not a current operator's.
    #[error("{0} is not an operator of this cluster")]
    NotAnOperator(ClientId),
    /// An operator's signature is invalid or repeated.
    #[error("the signature of operator {0} is repeated or does not match: the proposal was edited after it was signed")]
    BadSignature(ClientId),
    /// A new key is, or once was, in use.
    #[error("key {0} is or was in use in this cluster, and keys are never reused: create new ones with pbft keygen")]
    KeyInUse(PublicKey),
    /// There is no replica with this id.
    #[error("there is no replica {0}: see pbft member list")]
    UnknownReplica(ReplicaId),
    /// The next configuration would break a rule.
    #[error("the resulting configuration is not valid: {0}")]
    Invalid(String),
    /// The cluster has used all its epochs.
    #[error("the cluster has reached the limit of {MAX_EPOCH} changes: continue in a successor cluster (pbft recover)")]
    TooManyEpochs,
    /// This replica's build or settings cannot run the next configuration.
    #[error("{0}")]
    Unsupported(String),
    /// Fewer than a quorum of replicas have confirmed the action.
    #[error("fewer than a quorum of replicas have confirmed that they are ready")]
    NotReady,
    /// The client to be named is not authorised.
    #[error("there is no authorised client {0}")]
    UnknownClient(ClientId),
    /// A name is too long, has forbidden characters or is taken, or there are too many.
    #[error(
        "the name must be unique and have 1 to {MAX_NAME_BYTES} ASCII letters, digits or characters from -_.@; \
         at most 10000 clients have names"
    )]
    BadName,
    /// The replica whose keys the change rotates cannot sign with the next key.
    #[error("the replica cannot sign with its next key, and would stop: {problem}")]
    NextKeyUnusable {
        /// The signer's failure.
        problem: String,
        /// The signature of the next transport key on [`ChangeError::objection_digest`]. A faulty replica that is being replaced
        /// lacks that key, and so cannot object.
        proof: Signature,
    },
    /// A change of an organisation is for another revision of the policy.
    #[error(
        "the proposal was written for revision {proposed} of the policy, which is now at revision {current}: it was applied \
         already or another change came first; see pbft account list, and write a new proposal if needed"
    )]
    StalePolicy {
        /// The revision in the change.
        proposed: u64,
        /// The policy's revision.
        current: u64,
    },
}

impl ChangeError {
    /// The digest that proves [`NextKeyUnusable`](Self::NextKeyUnusable) for the action with this digest.
    pub fn objection_digest(action: Digest) -> Digest {
        Digest::of("pbft unusable next key", &[action.as_bytes()])
    }

    /// The error's stable name, for programs.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::OtherCluster(_) => "OtherCluster",
            Self::Stale { .. } | Self::StalePolicy { .. } => "StaleProposal",
            Self::Pending => "ChangePending",
            Self::TooFewSignatures { .. } => "TooFewSignatures",
            Self::NotAnOperator(_) => "NotAnOperator",
            Self::BadSignature(_) => "BadSignature",
            Self::KeyInUse(_) => "KeyInUse",
            Self::UnknownReplica(_) => "UnknownReplica",
            Self::Invalid(_) => "InvalidChange",
            Self::TooManyEpochs => "TooManyEpochs",
            Self::Unsupported(_) => "Unsupported",
            Self::NotReady => "NotReady",
            Self::UnknownClient(_) => "UnknownClient",
            Self::BadName => "BadName",
            Self::NextKeyUnusable { .. } => "NextKeyUnusable",
        }
    }
}

/// The reason why hand-offs do not extend a chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChainError {
    /// A hand-off skips an epoch.
    #[error("the hand-off that ends epoch {} is missing", .0.0)]
    Missing(Epoch),
    /// The change in a hand-off is not valid.
    #[error("the hand-off that ends epoch {} is not valid: {}", .0.0, .1)]
    Change(Epoch, ChangeError),
    /// No quorum of the epoch certified the hand-off.
    #[error("the hand-off that ends epoch {} is not certified by a quorum of that epoch", .0.0)]
    Uncertified(Epoch),
    /// The chain holds another change for the same epoch.
    #[error("the hand-off that ends epoch {} contradicts the known one", .0.0)]
    Conflict(Epoch),
}
