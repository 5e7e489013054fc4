//! The messages of the agreement protocol: proposals, votes, checkpoints, view changes and status.

use crate::{Body, Party, PreparedCertificate, ReplicaId, SequenceNumber, Signed, StableCertificate, View};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// The primary's proposal to order a batch: a small header, signed separately from the batch's body (R4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrePrepare {
    /// The view of the proposal.
    pub view: View,
    /// The sequence number assigned to the batch.
    pub sequence: SequenceNumber,
    /// The batch's digest (R3).
    pub digest: Digest,
    /// The sender, who is the primary of the view.
    pub replica: ReplicaId,
}

/// A replica's vote that it accepts the pre-prepare for this view, sequence number and digest (R5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepare {
    /// The view.
    pub view: View,
    /// The sequence number.
    pub sequence: SequenceNumber,
    /// The batch's digest.
    pub digest: Digest,
    /// The sender. It may be the primary of the view only from protocol version 2 on (R31).
    pub replica: ReplicaId,
}

/// A vote that the sender holds a prepared certificate for this view, sequence number and digest (R6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// The view.
    pub view: View,
    /// The sequence number.
    pub sequence: SequenceNumber,
    /// The batch's digest.
    pub digest: Digest,
    /// The sender.
    pub replica: ReplicaId,
}

/// A vote on the digest of the state after executing a sequence number (R9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The last sequence number in the state.
    pub sequence: SequenceNumber,
    /// The digest of a [`CheckpointState`](crate::CheckpointState).
    pub digest: Digest,
    /// The sender.
    pub replica: ReplicaId,
}

/// An announcement that the sender has left all lower views, with the batches that it prepared (R11).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewChange {
    /// The view to be entered.
    pub view: View,
    /// The sender's stable checkpoint (C in the PBFT paper). `None` before the first one.
    pub stable: Option<StableCertificate>,
    /// For each prepared sequence number above the stable checkpoint, the sender's certificate from the highest view (P in the
    /// paper). From protocol version 2 on, it also holds the [reported votes](Self::votes). Sorted by sequence number.
    pub prepared: Vec<PreparedCertificate>,
    /// The sender.
    pub replica: ReplicaId,
}

impl ViewChange {
    /// The sequence number of the sender's stable checkpoint (h in the paper).
    pub fn low_watermark(&self) -> SequenceNumber {
        self.stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence)
    }

    /// The prepared certificates.
    pub fn certificates(&self) -> impl Iterator<Item = &PreparedCertificate> {
        self.prepared.iter().filter(|entry| !entry.is_vote())
    }

    /// The sender's last prepare at each sequence number, as it claims (R32).
    pub fn votes(&self) -> impl Iterator<Item = &PreparedCertificate> {
        self.prepared.iter().filter(|entry| entry.is_vote())
    }

    /// Whether this message hides a batch that the same replica committed (R17 b).
    ///
    /// It does if the commit is from a lower view and above the low watermark, and no certificate from the commit's view or a later
    /// one is reported for that sequence number.
    pub fn hides(&self, commit: &Commit) -> bool {
        let reported = self.certificates().any(|entry| entry.sequence == commit.sequence && entry.view >= commit.view);
        commit.replica == self.replica && self.view > commit.view && self.low_watermark() < commit.sequence && !reported
    }
}

/// The message with which a new primary starts its view (R12).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewView {
    /// The new view.
    pub view: View,
    /// A quorum of view changes, sorted by sender (V in the PBFT paper).
    pub view_changes: Vec<Signed<ViewChange>>,
    /// A pre-prepare for each sequence number in the [`NewViewPlan`](crate::NewViewPlan), in order (O in the paper).
    pub pre_prepares: Vec<Signed<PrePrepare>>,
    /// The sender, who is the primary of the view.
    pub replica: ReplicaId,
}

/// The sender's progress, from which peers work out what to retransmit (R23). Unsigned: the connection authenticates it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The sender's view.
    pub view: View,
    /// Whether the sender has entered it.
    pub active: bool,
    /// The sequence number of the sender's stable checkpoint (h).
    pub low_watermark: SequenceNumber,
    /// The last executed sequence number.
    pub executed: SequenceNumber,
    /// The lowest committed sequence number whose batch the sender can still serve.
    pub oldest_served: SequenceNumber,
    /// A bitmap: bit i of byte j is set if sequence number h + 1 + 8j + i is prepared in this view.
    pub prepared: Vec<u8>,
    /// The same bitmap for committed sequence numbers.
    pub committed: Vec<u8>,
    /// A nonce, set while the sender recovers from a restart. Peers echo it in a [`RecoveryResponse`](crate::RecoveryResponse).
    pub asks: Option<u64>,
    /// Whether the sender votes: it is not a learner, has not stopped voting, has finished recovery, and is fetching no state.
    pub votes: bool,
}

/// Implements [`Body`], with the given type tag, for messages signed by their `replica`.
macro_rules! signed_by_replica {
    ($($message:ty = $tag:literal),*) => {$(
        impl Body for $message {
            const TYPE: u8 = $tag;

            fn signer(&self) -> Party {
                Party::Replica(self.replica)
            }
        }
    )*};
}

signed_by_replica!(PrePrepare = 2, Prepare = 3, Commit = 4, Checkpoint = 5, ViewChange = 6, NewView = 7);
