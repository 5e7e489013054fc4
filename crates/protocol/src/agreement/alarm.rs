//! Alarms: conditions that never occur in a healthy cluster and need an operator.

use pbft_message::{ReplicaId, SequenceNumber};
use serde::{Deserialize, Serialize};

/// A condition that never occurs in a healthy cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Alarm {
    /// This replica's state differs from the one that a quorum certified. Voting stops (R9).
    #[error(
        "the state at {0} differs from the certified one: this replica stops voting. Keep a copy of data/ for forensics, find \
         the cause, then have it fetch the certified state: pbftd repair --from-certificate"
    )]
    Diverged(SequenceNumber),
    /// Replay after a restart produced a state other than the one signed before. Voting stops (R9).
    #[error(
        "the state replayed at {0} differs from the one signed before: this replica stops voting. Keep a copy of data/ for \
         forensics, find the cause, then have it fetch the certified state: pbftd repair --from-certificate"
    )]
    ReplayDiffers(SequenceNumber),
    /// Valid certificates contradict each other, so more than f replicas are faulty. Voting stops (R12).
    #[error("certificates contradict each other at {0}: more than f replicas are faulty; this replica stops voting")]
    TooManyFaults(SequenceNumber),
    /// The log is full and no checkpoint digest has a quorum: replicas are missing or have diverged. The quorum is never
    /// lowered (R9).
    #[error("the log is full up to {0} and no checkpoint becomes stable: replicas are missing or their states differ")]
    NoStableCheckpoint(SequenceNumber),
    /// The primary's proposal conflicts with a batch committed in its view or an earlier one. It gets no vote (R6).
    #[error("the primary proposed a batch at {0} that conflicts with the committed one")]
    ProposalContradictsCommitted(SequenceNumber),
    /// A replica signed two states for one checkpoint (R17).
    #[error("replica {1} signed two different checkpoints at {0}")]
    TwoCheckpoints(SequenceNumber, ReplicaId),
    /// A peer holds a vote that this replica signed but that its journal lacks: the disk lost data. Voting stops (R16).
    #[error(
        "replica {0} holds a vote of this replica that its journal lacks: data/ is older than what this replica signed, or lost \
         its end. It stops voting under this key: run pbft member restore. Or move data/ away, then \
         start it with --rejoin, to follow without voting"
    )]
    RolledBack(ReplicaId),
    /// Journal compaction failed repeatedly, because batches committed after the snapshot had already been evicted.
    #[error(
        "the journal cannot be compacted at the snapshot of {0} and keeps growing: batches committed since then are no longer in \
         memory. Raise limits.body_bytes"
    )]
    NoBase(SequenceNumber),
}

impl Alarm {
    /// The names of all alarms.
    pub const NAMES: [&str; 8] = [
        "diverged",
        "replay_differs",
        "too_many_faults",
        "no_stable_checkpoint",
        "proposal_contradicts_committed",
        "two_checkpoints",
        "rolled_back",
        "no_base",
    ];

    /// The alarm's name, used as a metric label.
    pub const fn name(self) -> &'static str {
        let [diverged, replay, faults, unstable, proposal, checkpoints, rolled_back, no_base] = Self::NAMES;
        match self {
            Self::Diverged(_) => diverged,
            Self::ReplayDiffers(_) => replay,
            Self::TooManyFaults(_) => faults,
            Self::NoStableCheckpoint(_) => unstable,
            Self::ProposalContradictsCommitted(_) => proposal,
            Self::TwoCheckpoints(..) => checkpoints,
            Self::RolledBack(_) => rolled_back,
            Self::NoBase(_) => no_base,
        }
    }

    /// Whether installing a certified state resolves the alarm.
    pub const fn is_repairable(self) -> bool {
        matches!(self, Self::Diverged(_) | Self::ReplayDiffers(_))
    }
}
