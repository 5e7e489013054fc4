//! The reasons why saving or restoring a backup fails.

use crate::replay::ReplayError;
use pbft_message::{Invalid, SequenceNumber};
use pbft_protocol::agreement::Alarm;
use pbft_protocol::execution::{InstallError, SavedStateError};
use pbft_storage::{JournalError, OpenError, SnapshotError};

/// An error creating, verifying or restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The journal could not be read.
    #[error(transparent)]
    Journal(#[from] OpenError),
    /// A record does not decode.
    #[error("{file}, offset {offset}: the record does not decode; it was written by another version, or altered")]
    Record {
        /// The journal segment's file name.
        file: String,
        /// The record's byte offset in the file.
        offset: u64,
    },
    /// A snapshot could not be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A snapshot does not match its certificate.
    #[error(transparent)]
    SavedState(#[from] SavedStateError),
    /// A snapshot belongs to another service.
    #[error(transparent)]
    Install(#[from] InstallError),
    /// The replay of the batches does not give the cluster's state.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// Nothing is committed yet or, for [`newest_stable_state`](crate::newest_stable_state), no checkpoint is stable yet.
    #[error("there is nothing to save yet: this replica has no committed batch or certified state")]
    NothingStable,
    /// The batches cannot be copied, because no snapshot on disk is as new as the start of their epoch.
    #[error(
        "the replica has not saved a snapshot since the cluster's last change or its recovery. A running replica does so at its next \
         stable checkpoint: try again then"
    )]
    NeedsReplay,
    /// The journal could not be written.
    #[error(transparent)]
    Write(#[from] JournalError),
    /// The replica already has this state or a later one.
    #[error(
        "this home already has everything up to sequence number {offered} (its stable checkpoint is {here}): nothing was changed"
    )]
    NotNewer {
        /// The replica's stable checkpoint.
        here: SequenceNumber,
        /// The backup's last sequence number.
        offered: SequenceNumber,
    },
    /// The replica has halted, and its data is kept for investigation.
    #[error("this replica stopped voting ({0}): its data is kept unchanged, and restoring a snapshot cannot repair it")]
    Halted(Alarm),
    /// The replica signed a different state at the snapshot's checkpoint.
    #[error(
        "this replica diverged: the state it signed at {0} is not the certified one, and restoring a snapshot cannot repair it"
    )]
    Diverged(SequenceNumber),
}

/// The error for hand-offs that do not verify.
pub(crate) const fn broken_chain() -> BackupError {
    BackupError::SavedState(SavedStateError::Certificate(Invalid::BadCertificate))
}
