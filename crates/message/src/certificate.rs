//! Certificates: quorums of signatures that prove a batch prepared or committed, or a checkpoint stable.

use crate::{ReplicaId, SequenceNumber, View};
use pbft_crypto::{Digest, Signature};
use serde::{Deserialize, Serialize};

/// Signatures with their signers, sorted by signer and without duplicates (R20).
pub type SignatureList = Vec<(ReplicaId, Signature)>;

/// Proof that a batch is prepared (R5): the primary's pre-prepare and the prepares of `quorum - 1` distinct backups.
///
/// In a view change, an entry without signatures proves nothing, and only [reports a vote](Self::reported_vote) of its sender. Stored
/// evidence holds view changes, so they cannot have a new field for that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedCertificate {
    /// The view it prepared in.
    pub view: View,
    /// The sequence number.
    pub sequence: SequenceNumber,
    /// The batch's digest.
    pub digest: Digest,
    /// The primary's signature over the pre-prepare.
    pub pre_prepare: Signature,
    /// The backups' signatures over their prepares.
    pub prepares: SignatureList,
}

impl PreparedCertificate {
    /// The entry with which a view change reports its sender's last prepare at a sequence number (R32).
    pub const fn reported_vote(view: View, sequence: SequenceNumber, digest: Digest) -> Self {
        Self { view, sequence, digest, pre_prepare: Signature::from_bytes([0; 64]), prepares: Vec::new() }
    }

    /// Whether this entry of a view change is a reported vote, and not a certificate.
    pub fn is_vote(&self) -> bool {
        self.prepares.is_empty() && *self.pre_prepare.as_bytes() == [0; 64]
    }

    /// The key by which the entries of a view change are sorted. A certificate precedes the vote at its sequence number.
    pub fn sort_key(&self) -> (SequenceNumber, bool) {
        (self.sequence, self.is_vote())
    }
}

/// Proof that a batch is committed: the commits of a quorum (R6), or the prepares of all replicas (R31). A quorum is never all
/// replicas, so the number of signatures [tells which](Self::is_fast).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitCertificate {
    /// The view it committed in.
    pub view: View,
    /// The sequence number.
    pub sequence: SequenceNumber,
    /// The batch's digest.
    pub digest: Digest,
    /// The signatures over the commits, or over the prepares.
    pub commits: SignatureList,
}

/// Proof of a stable checkpoint (R9): the checkpoint messages of a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StableCertificate {
    /// The last sequence number in the state.
    pub sequence: SequenceNumber,
    /// The digest of the [`CheckpointState`](crate::CheckpointState).
    pub digest: Digest,
    /// The signatures over the checkpoint messages.
    pub checkpoints: SignatureList,
}
