//! Backups: a replica's newest stable state and the batches committed after it, each with its certificate.

mod contents;
mod extract;
mod restore;
mod verify;

pub use contents::BackupContents;
pub use extract::{BACKUP_FILE, Backup, newest_stable_state};
pub use restore::{RestoredInto, import_restored_batches, restore_backup, restore_snapshot};
pub(crate) use verify::read_backup;
pub use verify::{InvalidBackup, replay_backup, verify_backup, verify_snapshot};

use crate::replay::ReplayError;
use pbft_message::{Invalid, SequenceNumber, codec};
use pbft_protocol::agreement::{Alarm, Record};
use pbft_protocol::execution::{InstallError, SavedStateError};
use pbft_storage::{Disk, Inspection, Journal, JournalError, OpenError, SnapshotError};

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
    /// Nothing is committed yet or, for [`newest_stable_state`], no checkpoint is stable yet.
    #[error("there is nothing to save yet: this replica has no committed batch or certified state")]
    NothingStable,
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

pub(crate) fn read_records<D: Disk>(disk: D) -> Result<(Inspection, Vec<Record>), BackupError> {
    let mut records = Vec::new();
    let mut undecoded = None;
    let journal = Journal::inspect(disk, |location, bytes| match codec::decode::<Record>(bytes) {
        Ok(record) => records.push(record),
        Err(_) => drop(undecoded.get_or_insert((location.file.to_owned(), location.offset))),
    })?;
    match undecoded {
        Some((file, offset)) => Err(BackupError::Record { file, offset }),
        None => Ok((journal, records)),
    }
}
