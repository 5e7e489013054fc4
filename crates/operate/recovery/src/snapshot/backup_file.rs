//! Opens a backup, and describes its contents and errors.

use pbft_command::failure::Failure;
use pbft_crypto::Digest;
use pbft_process::ExitCode;
use pbft_replica::{BACKUP_FILE, BackupContents, BackupError, InvalidBackup, ReplayError};
use pbft_storage::{FileDisk, SnapshotError, SnapshotReader};
use serde::Serialize;
use std::path::Path;

/// The extent of a backup, as the commands print it.
#[derive(Serialize)]
pub(super) struct Extent {
    /// The stable checkpoint; 0 if there was none yet.
    pub(super) sequence: u64,
    pub(super) state_root: Digest,
    /// The sequence number of the last batch, or else of the checkpoint.
    pub(super) last_sequence: u64,
    /// The epoch of the batches.
    epoch: usize,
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

/// Whether `path` is a directory that `pbft snapshot save` has written.
pub fn is_backup_directory(path: &Path) -> bool {
    path.join(BACKUP_FILE).is_file()
}

/// Splits a backup's path into its directory and file name.
fn folder_and_name(path: &Path) -> Result<(&Path, &str), Failure> {
    if path.is_dir() && !is_backup_directory(path) {
        let cause = format!("it has no {BACKUP_FILE}, so check the path, or repeat a first save that was interrupted");
        return Err(Failure::io(format!("{} is not a backup: {cause}", path.display())));
    }
    if path.is_dir() {
        return Ok((path, BACKUP_FILE));
    }
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| Failure::io(format!("{} is not a valid file name", path.display())))?;
    Ok((pbft_files::parent_directory(path), name))
}

pub fn open(path: &Path) -> Result<SnapshotReader<FileDisk>, Failure> {
    try_open(path)?.map_err(|error| failure(error.into()))
}

/// Like [`open`], but leaves the errors in the file's contents to the caller.
pub(super) fn try_open(path: &Path) -> Result<Result<SnapshotReader<FileDisk>, SnapshotError>, Failure> {
    let (folder, name) = folder_and_name(path)?;
    let folder = FileDisk::open_unlocked_to_read(folder).map_err(Failure::io)?;
    Ok(SnapshotReader::open(folder, name))
}

pub fn invalid(error: InvalidBackup) -> Failure {
    match error {
        InvalidBackup::State(error) => failure(error),
        other => Failure::new(ExitCode::No, "Invalid", other),
    }
}

/// Maps a backup error to an exit code, distinguishing I/O errors, the wrong cluster or replica, and invalid data.
pub fn failure(error: BackupError) -> Failure {
    use pbft_storage::{JournalError, OpenError};
    let (exit, code) = match &error {
        BackupError::Snapshot(SnapshotError::Disk(_) | SnapshotError::Full(_))
        | BackupError::Journal(OpenError::Disk(_))
        | BackupError::Replay(ReplayError::Disk(_))
        | BackupError::Write(JournalError::Disk(_)) => (ExitCode::Io, "Io"),
        BackupError::Snapshot(SnapshotError::Foreign { file, found }) => {
            let message = format!("{file} belongs to {found}, which does not match this genesis or this replica's data directory");
            return Failure::new(ExitCode::Configuration, "Foreign", message);
        }
        BackupError::Snapshot(damaged) if damaged.is_damaged_chunk() => {
            let action =
                "If it belongs to a backup directory, delete it from chunks/ and save again; otherwise use another replica";
            return Failure::new(ExitCode::No, "Invalid", format!("{damaged}. {action}"));
        }
        BackupError::Journal(OpenError::Foreign { .. }) => (ExitCode::Configuration, "Foreign"),
        BackupError::Journal(OpenError::Empty) => (ExitCode::Configuration, "Empty"),
        BackupError::Replay(ReplayError::Differs(_) | ReplayError::Uncommitted(_) | ReplayError::Forked(_)) => {
            (ExitCode::No, "ReplayDiffers")
        }
        BackupError::Replay(ReplayError::Version(_)) => (ExitCode::Configuration, "Configuration"),
        BackupError::NothingStable => (ExitCode::No, "NothingStable"),
        BackupError::NotNewer { .. } => (ExitCode::No, "NotNewer"),
        BackupError::Halted(_) | BackupError::Diverged(_) => (ExitCode::No, "Halted"),
        _ => (ExitCode::No, "Invalid"),
    };
    Failure::new(exit, code, error)
}

/// The failure for a backup whose signers are not trusted.
pub fn untrusted(reason: String) -> Failure {
    Failure::new(ExitCode::No, "Invalid", reason)
}
