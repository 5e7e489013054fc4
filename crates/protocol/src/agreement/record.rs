//! The journal records, and their verification before recovery.

use crate::agreement::alarm::Alarm;
use pbft_message::{
    Authenticator, Batch, Blob, Checkpoint, Commit, CommitCertificate, Epoch, Evidence, HandOff, Invalid, NewView, PrePrepare,
    Prepare, PreparedCertificate, Proposal, SequenceNumber, Signed, StableCertificate, Verified, View, ViewChange,
};
use serde::{Deserialize, Serialize};

/// A journal record (R15): a promise of this replica, the data that a promise rests on, or data needed to replay execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// This replica is about to propose as the primary of this view.
    Opened(View),
    /// The body of a batch.
    Body(Blob),
    /// A pre-prepare that this replica accepted or proposed.
    PrePrepare(Signed<PrePrepare>),
    /// This replica's prepare.
    Prepare(Signed<Prepare>),
    /// The prepared certificate behind this replica's commit.
    Prepared(PreparedCertificate),
    /// This replica's commit.
    Commit(Signed<Commit>),
    /// A commit certificate, which allows replaying execution without peers.
    Committed(CommitCertificate),
    /// This replica's checkpoint.
    Checkpoint(Signed<Checkpoint>),
    /// A stable checkpoint.
    Stable(StableCertificate),
    /// This replica's view-change. It never votes in a lower view again.
    ViewChange(Signed<ViewChange>),
    /// The new-view with which this replica entered a view.
    NewView(Signed<NewView>),
    /// Evidence against a faulty replica.
    Evidence(Evidence),
    /// This replica stopped voting.
    Halted(Alarm),
    /// This replica lost its earlier journal, and never votes under this key (R16).
    Learner,
    /// The operator asked for the diverged state to be replaced by a certified one (R9).
    Repair,
    /// The diverged state was replaced, which ends the halt.
    Repaired,
    /// An epoch ended. The records after it belong to the next one (R22).
    HandOff(Box<HandOff>),
    /// Evidence from an earlier epoch.
    PastEvidence(Epoch, Evidence),
    /// The epoch has the fast path (R31). An earlier build's `pbft recover` would skip its votes and fast certificates, and lose their
    /// batches without a word. It cannot decode this record, so it refuses the journal instead.
    FastPath,
    /// The operator withdrew this replica's earlier checkpoints up to this sequence number. Only release 0.1.5 wrote it.
    Withdrawn(SequenceNumber),
}

/// A record whose signatures have been verified again, ready for recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedRecord(pub(super) Checked);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Checked {
    Opened(View),
    Body(Verified<Batch>),
    PrePrepare(Verified<Signed<PrePrepare>>),
    Prepare(Verified<Signed<Prepare>>),
    Prepared(Verified<PreparedCertificate>),
    Commit(Verified<Signed<Commit>>),
    Committed(Verified<CommitCertificate>),
    Checkpoint(Verified<Signed<Checkpoint>>),
    Stable(Verified<StableCertificate>),
    ViewChange(Verified<Signed<ViewChange>>),
    NewView(Verified<Signed<NewView>>),
    Evidence(Verified<Evidence>),
    Halted(Alarm),
    Learner,
    Repair,
    Repaired,
    HandOff,
    PastEvidence(Epoch, Verified<Evidence>),
    FastPath,
    Withdrawn(SequenceNumber),
}

impl Record {
    /// Verifies the record, independently of all others. `index` is its zero-based position in the journal, for errors.
    pub fn verify(self, index: usize, authenticator: &Authenticator) -> Result<VerifiedRecord, RecoverError> {
        let invalid = |reason| RecoverError::Invalid { index, reason };
        let checked = match self {
            Self::Opened(view) => Checked::Opened(view),
            Self::Body(body) => match authenticator.verify_body(body) {
                Proposal::Valid(batch) => Checked::Body(batch),
                _ => return Err(RecoverError::InvalidBatch { index }),
            },
            Self::PrePrepare(header) => Checked::PrePrepare(authenticator.verify_signed(header).map_err(invalid)?),
            Self::Prepare(prepare) => Checked::Prepare(authenticator.verify_signed(prepare).map_err(invalid)?),
            Self::Prepared(certificate) => Checked::Prepared(authenticator.verify_prepared(certificate).map_err(invalid)?),
            Self::Commit(commit) => Checked::Commit(authenticator.verify_signed(commit).map_err(invalid)?),
            Self::Committed(certificate) => Checked::Committed(authenticator.verify_committed(certificate).map_err(invalid)?),
            Self::Checkpoint(checkpoint) => Checked::Checkpoint(authenticator.verify_signed(checkpoint).map_err(invalid)?),
            Self::Stable(certificate) => Checked::Stable(authenticator.verify_stable(certificate).map_err(invalid)?),
            Self::ViewChange(change) => Checked::ViewChange(authenticator.verify_view_change(change).map_err(invalid)?),
            Self::NewView(new_view) => Checked::NewView(authenticator.verify_new_view(new_view).map_err(invalid)?),
            Self::Evidence(evidence) => Checked::Evidence(authenticator.verify_evidence(evidence).map_err(invalid)?),
            Self::Halted(alarm) => Checked::Halted(alarm),
            Self::Learner => Checked::Learner,
            Self::Repair => Checked::Repair,
            Self::FastPath => Checked::FastPath,
            Self::Repaired => Checked::Repaired,
            Self::Withdrawn(sequence) => Checked::Withdrawn(sequence),
            // The authenticator must be that of the epoch after the last hand-off.
            Self::HandOff(hand_off) if hand_off.epoch() < authenticator.domain().epoch => Checked::HandOff,
            Self::HandOff(_) => return Err(invalid(Invalid::BadCertificate)),
            Self::PastEvidence(epoch, evidence) => {
                let authenticator = authenticator.in_epoch(epoch).ok_or(invalid(Invalid::BadSignature))?;
                Checked::PastEvidence(epoch, authenticator.verify_evidence(evidence).map_err(invalid)?)
            }
        };
        Ok(VerifiedRecord(checked))
    }
}

/// Verifies all records of a journal, in order.
pub fn verify_records(authenticator: &Authenticator, records: Vec<Record>) -> Result<Vec<VerifiedRecord>, RecoverError> {
    records.into_iter().enumerate().map(|(index, record)| record.verify(index, authenticator)).collect()
}

/// The reason why a replica cannot recover from its journal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// A record does not verify under the genesis: the journal belongs to another cluster or was altered.
    #[error("record {index} of the journal does not verify: {reason}")]
    Invalid {
        /// The record's zero-based position.
        index: usize,
        /// The verification error.
        reason: Invalid,
    },
    /// A batch body in the journal is invalid (R4).
    #[error("record {index} of the journal holds an invalid batch")]
    InvalidBatch {
        /// The record's zero-based position.
        index: usize,
    },
}

impl RecoverError {
    /// The zero-based position of the invalid record.
    pub const fn index(&self) -> usize {
        match self {
            Self::Invalid { index, .. } | Self::InvalidBatch { index } => *index,
        }
    }
}
