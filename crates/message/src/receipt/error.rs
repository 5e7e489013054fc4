//! The reasons why a receipt proves nothing.

use crate::{ChainError, Epoch, ReplicaId};
use pbft_crypto::Digest;

/// The reason why a receipt is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidReceipt {
    /// The text or its contents cannot be decoded.
    #[error("not a receipt: {0}")]
    Malformed(String),
    /// The receipt and the genesis belong to different clusters.
    #[error("the receipt is for cluster {named}, but the genesis is for cluster {expected}")]
    OtherCluster {
        /// The cluster id in the receipt.
        named: Digest,
        /// The cluster id of the genesis.
        expected: Digest,
    },
    /// The verifier does not trust the receipt's epoch.
    #[error("the receipt was signed in epoch {}, but at least epoch {} is required", epoch.0, min_epoch.0)]
    OldEpoch {
        /// The receipt's epoch.
        epoch: Epoch,
        /// The oldest epoch that is accepted.
        min_epoch: Epoch,
    },
    /// A hand-off is invalid.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The hand-offs do not lead to the receipt's epoch.
    #[error("the receipt names epoch {}, which needs as many different hand-offs, but it holds {found}", epoch.0)]
    WrongHandOffs {
        /// The receipt's epoch.
        epoch: Epoch,
        /// The number of hand-offs.
        found: usize,
    },
    /// The request is not its client's.
    #[error("the client's signature does not match the request")]
    BadRequestSignature,
    /// A signer is not a member.
    #[error("epoch {} has no replica {replica}", epoch.0)]
    UnknownSigner {
        /// The signer.
        replica: ReplicaId,
        /// The receipt's epoch.
        epoch: Epoch,
    },
    /// A signer appears twice.
    #[error("replica {0} appears twice among the signers")]
    RepeatedSigner(ReplicaId),
    /// A signature is for something else, or from another key.
    #[error("the signature of replica {replica} does not match this request, sequence number and result in epoch {}", epoch.0)]
    BadSignature {
        /// The signer.
        replica: ReplicaId,
        /// The receipt's epoch.
        epoch: Epoch,
    },
    /// All signers could be faulty.
    #[error("too few replicas signed: {found} of the {required} that are required")]
    TooFewSigners {
        /// The number of signers.
        found: usize,
        /// f + 1.
        required: usize,
    },
}
