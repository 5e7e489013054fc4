//! Opens a backup, and describes its contents.

use crate::error::Error;
use pbft_crypto::Digest;
use pbft_replica::{BACKUP_FILE, BackupContents, BackupError};
use pbft_storage::{FileDisk, SnapshotError, SnapshotReader};
use serde::Serialize;
use std::path::Path;

/// The extent of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Extent {
    /// The stable checkpoint; 0 if there was none yet.
    pub sequence: u64,
    /// The digest of the state at that checkpoint.
    pub state_root: Digest,
    /// The sequence number of the last batch, or else of the checkpoint.
    pub last_sequence: u64,
    /// The epoch of the batches.
    pub epoch: usize,
}

impl Extent {
    pub(super) fn of(contents: &BackupContents) -> Self {
        let state_root = contents.certificate().map_or(Digest::ZERO, |certificate| certificate.digest);
        Self {
            sequence: contents.checkpoint().0,
            state_root,
            last_sequence: contents.last_sequence().0,
            epoch: contents.hand_offs().len(),
        }
    }
}

impl std::fmt::Display for Extent {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { sequence, last_sequence, .. } = self;
        let batches = last_sequence.saturating_sub(*sequence);
        let noun = if batches == 1 { "batch" } else { "batches" };
        write!(formatter, "up to sequence number {last_sequence} (the state at {sequence} and {batches} later {noun})")
    }
}

/// Whether `path` is a directory that a save has written.
pub fn is_backup_directory(path: &Path) -> bool {
    path.join(BACKUP_FILE).is_file()
}

/// Splits a backup's path into its directory and file name.
fn folder_and_name(path: &Path) -> Result<(&Path, &str), Error> {
    if path.is_dir() && !is_backup_directory(path) {
        return Err(Error::NotABackup(path.to_owned()));
    }
    if path.is_dir() {
        return Ok((path, BACKUP_FILE));
    }
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| Error::FileName(path.to_owned()))?;
    Ok((pbft_os::parent_directory(path), name))
}

/// Opens a backup without verifying it.
pub fn open(path: &Path) -> Result<SnapshotReader<FileDisk>, Error> {
    try_open(path)?.map_err(|error| BackupError::from(error).into())
}

/// Like [`open`], but leaves the errors in the file's contents to the caller.
pub(super) fn try_open(path: &Path) -> Result<Result<SnapshotReader<FileDisk>, SnapshotError>, Error> {
    let (folder, name) = folder_and_name(path)?;
    let folder = FileDisk::open_unlocked_to_read(folder)?;
    Ok(SnapshotReader::open(folder, name))
}
