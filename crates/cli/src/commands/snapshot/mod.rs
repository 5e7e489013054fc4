//! `pbft snapshot`: saves, verifies and restores backups of a replica's state.

mod destination;
mod freshness;
mod load;
mod restore;
mod save;
mod verify;

use crate::failure::Failure;
use pbft_crypto::Digest;
use pbft_node::ExitCode;
use pbft_replica::{BackupContents, BackupError, InvalidBackup};
use pbft_storage::{FileDisk, SnapshotReader};
use serde::Serialize;
use std::path::Path;

/// Save, verify and restore backups of a replica's state.
#[derive(clap::Args)]
pub struct SnapshotCommand {
    #[command(subcommand)]
    command: SnapshotSubcommand,
}

#[derive(clap::Subcommand)]
enum SnapshotSubcommand {
    /// Write a replica's newest stable state and all later batches, with their certificates, to one file.
    ///
    /// This only reads the replica's data, so the replica can keep running. It prints the backup's last sequence number, and
    /// warns if it cannot confirm that the cluster had acknowledged nothing later.
    #[command(after_help = "Example:\n  pbft snapshot save net/replica-0 backup.snapshot")]
    Save(save::Save),
    /// Verify a snapshot offline, using only the genesis.
    ///
    /// Exit code 0 if the file is intact and a quorum certified its state and each of its batches, 1 otherwise.
    #[command(after_help = "Example:\n  pbft snapshot verify backup.snapshot --genesis net/genesis.toml")]
    Verify(verify::Verify),
    /// Restore a snapshot into the data directory of a stopped replica.
    ///
    /// A replica that still has its journal resumes voting from the snapshot. Without its journal it can only rejoin as a learner,
    /// because it no longer knows which votes it has signed.
    #[command(after_help = "Example:\n  pbft snapshot restore backup.snapshot --home net/replica-3")]
    Restore(restore::Restore),
    /// Load the keys and values from a lost cluster's snapshot into another cluster.
    ///
    /// `pbft recover` keeps revisions and clients too; use this to fill a cluster that already runs. The snapshot is verified against the lost cluster's genesis.
    /// Existing keys are never overwritten, so the command can be repeated after an error. Loaded keys get new revisions.
    #[command(after_help = "Example:\n  pbft snapshot load backup.snapshot --genesis lost/genesis.toml --home net/client-0")]
    Load(load::Load),
}

impl SnapshotCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            SnapshotSubcommand::Save(command) => command.run(),
            SnapshotSubcommand::Verify(command) => command.run(),
            SnapshotSubcommand::Restore(command) => command.run(),
            SnapshotSubcommand::Load(command) => command.run(),
        }
    }
}

/// The extent of a backup, as the commands print it.
#[derive(Serialize)]
struct Extent {
    /// The stable checkpoint; 0 if there was none yet.
    sequence: u64,
    state_root: Digest,
    /// The sequence number of the last batch, or else of the checkpoint.
    last_sequence: u64,
    /// The epoch of the batches.
    epoch: usize,
}

impl Extent {
    fn of(contents: &BackupContents) -> Self {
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

/// Splits a snapshot's path into its directory and file name.
fn folder_and_name(path: &Path) -> Result<(&Path, &str), Failure> {
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| Failure::io(format!("{} is not a valid file name", path.display())))?;
    Ok((pbft_files::parent_directory(path), name))
}

pub fn open(path: &Path) -> Result<SnapshotReader<FileDisk>, Failure> {
    let (folder, name) = folder_and_name(path)?;
    let folder = FileDisk::open_unlocked_to_read(folder).map_err(Failure::io)?;
    SnapshotReader::open(folder, name).map_err(|error| failure(error.into()))
}

pub fn invalid(error: InvalidBackup) -> Failure {
    match error {
        InvalidBackup::State(error) => failure(error),
        other => Failure::new(ExitCode::No, "Invalid", other),
    }
}

/// Maps a backup error to an exit code, distinguishing I/O errors, the wrong cluster or replica, and invalid data.
pub fn failure(error: BackupError) -> Failure {
    use pbft_storage::{JournalError, OpenError, SnapshotError};
    let (exit, code) = match &error {
        BackupError::Snapshot(SnapshotError::Disk(_) | SnapshotError::Full(_))
        | BackupError::Journal(OpenError::Disk(_))
        | BackupError::Write(JournalError::Disk(_)) => (ExitCode::Io, "Io"),
        BackupError::Snapshot(SnapshotError::Foreign { file, found }) => {
            let message = format!("{file} belongs to {found}, which does not match this genesis or this replica's data directory");
            return Failure::new(ExitCode::Configuration, "Foreign", message);
        }
        BackupError::Journal(OpenError::Foreign { .. }) => (ExitCode::Configuration, "Foreign"),
        BackupError::Journal(OpenError::Empty) => (ExitCode::Configuration, "Empty"),
        BackupError::NothingStable => (ExitCode::No, "NothingStable"),
        BackupError::NotNewer { .. } => (ExitCode::No, "NotNewer"),
        BackupError::Halted(_) | BackupError::Diverged(_) => (ExitCode::No, "Halted"),
        _ => (ExitCode::No, "Invalid"),
    };
    Failure::new(exit, code, error)
}
