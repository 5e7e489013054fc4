//! The errors of this library, and their codes.

use pbft_admin::ceremony::draft::DraftError;
use pbft_admin::ceremony::keys::DataInUse;
use pbft_admin::ceremony::{ClusterFileError, InvalidFile};
use pbft_message::{ChainError, ChangeError, Epoch, GenesisError};
use pbft_node::HomeError;
use pbft_os::paths::PathError;
use pbft_os::{CodedError, ExitCode};
use pbft_replica::{BACKUP_FILE, BackupError, InitialStateError, InvalidBackup, ReplayError};
use pbft_storage::{DiskError, Identity, JournalError, LockError, OpenError, SnapshotError};
use std::path::PathBuf;

/// The reason why data cannot be saved, examined, restored or recovered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An operation on a file has failed, or would replace a file that must stay.
    #[error(transparent)]
    Path(#[from] PathError),
    /// An operation on a file in a data directory has failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A directory cannot be opened or locked.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// A replica's home cannot be read.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The replica that owns this data directory is running.
    #[error(transparent)]
    Running(DataInUse),
    /// The data of the replica that is being saved cannot be used.
    #[error("{}: {error}", directory.display())]
    Data {
        /// The data directory.
        directory: PathBuf,
        /// The cause.
        error: Box<Self>,
    },
    /// This data directory has no journal.
    #[error("{}: {}", .0.display(), OpenError::Empty)]
    NoJournal(PathBuf),
    /// The journal belongs to another cluster.
    #[error("the journal belongs to {0}, which does not match this genesis")]
    ForeignJournal(Identity),
    /// The journal has a format that this release cannot read.
    #[error(transparent)]
    JournalFormat(OpenError),
    /// A snapshot has a format that this release cannot read.
    #[error(transparent)]
    SnapshotFormat(SnapshotError),
    /// A snapshot cannot be listed, read or written.
    #[error(transparent)]
    SnapshotIo(SnapshotError),
    /// A successor's initial state cannot be loaded.
    #[error(transparent)]
    InitialState(#[from] InitialStateError),
    /// A state or a batch cannot be read, replayed or written.
    #[error("{}", describe(.0))]
    Backup(#[from] BackupError),
    /// A backup's batches are not valid.
    #[error(transparent)]
    InvalidBackup(InvalidBackup),
    /// This directory holds no backup.
    #[error(
        "{} is not a backup: it has no {BACKUP_FILE}, so check the path, or repeat a first save that was interrupted",
        .0.display()
    )]
    NotABackup(PathBuf),
    /// This path has no file name, or one that is not UTF-8.
    #[error("{} is not a valid file name", .0.display())]
    FileName(PathBuf),
    /// A backup's hand-offs contradict the known ones.
    #[error(transparent)]
    OtherHandOffs(ChainError),
    /// A backup was certified by keys that are no longer trusted.
    #[error(
        "the backup was certified in epoch {}, but at least epoch {} is required, because retired keys could have forged it. \
         Use a newer backup, or give --min-epoch {} if you have had this one since before they were retired",
        epoch.0, required.0, epoch.0
    )]
    OldEpoch {
        /// The backup's epoch.
        epoch: Epoch,
        /// The oldest trusted epoch.
        required: Epoch,
    },
    /// The destination holds a backup that reaches further.
    #[error(
        "{} holds a backup up to sequence number {earlier}, and this replica has only reached {offered}. Nothing was changed: \
         save another replica, or choose another name",
        path.display()
    )]
    NotNewer {
        /// The destination.
        path: PathBuf,
        /// The last sequence number of the backup there.
        earlier: u64,
        /// The last sequence number of the new backup.
        offered: u64,
    },
    /// The output directory of a recovery holds other files.
    #[error("{} is not empty: choose another", .0.display())]
    NotEmpty(PathBuf),
    /// A source of a recovery cannot be unpacked.
    #[error("{}: {error}", directory.display())]
    Unpack {
        /// The output directory.
        directory: PathBuf,
        /// The cause.
        error: DiskError,
    },
    /// All sources of a recovery are damaged, and nothing was recovered from them.
    #[error("none of the sources is usable")]
    NoUsableSource,
    /// The lost store's revision leaves no room for a successor.
    #[error("the store is at revision {0}, which is too high to raise")]
    RevisionTooHigh(u64),
    /// A new replica's card lists a key of the lost cluster.
    #[error(
        "the card of {organisation} lists a key of the lost cluster, and keys are never reused: ask for the card that \
         pbft ceremony card --new-replica writes. Nothing was changed"
    )]
    OldCard {
        /// The name on the card.
        organisation: String,
        /// The refusal of the key.
        refusal: ChangeError,
    },
    /// The successor's genesis is not valid.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The successor's genesis cannot be written.
    #[error(transparent)]
    GenesisFile(#[from] DraftError),
    /// The lost cluster's cluster file cannot be read.
    #[error(transparent)]
    EarlierClusterFile(#[from] InvalidFile<ClusterFileError>),
    /// The successor's cluster file is not valid, or cannot be written.
    #[error(transparent)]
    ClusterFile(#[from] ClusterFileError),
    /// The succession is refused, or its proposal cannot be written.
    #[error(transparent)]
    Proposal(#[from] pbft_admin::changes::Error),
}

impl From<InvalidBackup> for Error {
    fn from(error: InvalidBackup) -> Self {
        match error {
            InvalidBackup::State(error) => Self::Backup(error),
            other => Self::InvalidBackup(other),
        }
    }
}

impl CodedError for Error {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Path(error) => error.codes(),
            Self::Home(error) => error.codes(),
            Self::Data { error, .. } => error.codes(),
            Self::GenesisFile(error) => error.codes(),
            Self::EarlierClusterFile(error) => error.codes(),
            Self::ClusterFile(error) => error.codes(),
            Self::Proposal(error) => error.codes(),
            Self::Backup(error) => backup_codes(error),
            Self::Lock(LockError::Locked { .. }) | Self::Running(_) => (ExitCode::Io, "Locked"),
            Self::Disk(_) | Self::Lock(_) | Self::SnapshotIo(_) | Self::NotABackup(_) | Self::FileName(_) | Self::Unpack { .. } => {
                (ExitCode::Io, "Io")
            }
            Self::NotEmpty(_) => (ExitCode::Io, "Exists"),
            Self::NoJournal(_) | Self::ForeignJournal(_) | Self::InitialState(_) | Self::RevisionTooHigh(_) | Self::Genesis(_) => {
                (ExitCode::Configuration, "Configuration")
            }
            Self::JournalFormat(_) | Self::SnapshotFormat(_) => (ExitCode::Configuration, "Format"),
            Self::InvalidBackup(_) | Self::OtherHandOffs(_) | Self::OldEpoch { .. } | Self::NoUsableSource => {
                (ExitCode::No, "Invalid")
            }
            Self::NotNewer { .. } => (ExitCode::No, "NotNewer"),
            Self::OldCard { refusal, .. } => (ExitCode::Refused, refusal.name()),
        }
    }
}

fn backup_codes(error: &BackupError) -> (ExitCode, &'static str) {
    match error {
        BackupError::Snapshot(SnapshotError::Disk(_) | SnapshotError::Full(_))
        | BackupError::Journal(OpenError::Disk(_))
        | BackupError::Replay(ReplayError::Disk(_))
        | BackupError::Write(JournalError::Disk(_)) => (ExitCode::Io, "Io"),
        BackupError::Snapshot(SnapshotError::Foreign { .. }) | BackupError::Journal(OpenError::Foreign { .. }) => {
            (ExitCode::Configuration, "Foreign")
        }
        BackupError::Journal(OpenError::Empty) => (ExitCode::Configuration, "Empty"),
        BackupError::Replay(ReplayError::Differs(_) | ReplayError::Uncommitted(_) | ReplayError::Forked(_)) => {
            (ExitCode::No, "ReplayDiffers")
        }
        BackupError::Replay(ReplayError::Version(_) | ReplayError::Service(_)) => (ExitCode::Configuration, "Configuration"),
        BackupError::NothingStable | BackupError::NeedsReplay => (ExitCode::No, "NothingStable"),
        BackupError::NotNewer { .. } => (ExitCode::No, "NotNewer"),
        BackupError::Halted(_) | BackupError::Diverged(_) => (ExitCode::No, "Halted"),
        _ => (ExitCode::No, "Invalid"),
    }
}

/// Words an error for an operator, who may have given the wrong backup or a damaged one.
fn describe(error: &BackupError) -> String {
    match error {
        BackupError::Snapshot(SnapshotError::Disk(_) | SnapshotError::Full(_)) => error.to_string(),
        BackupError::Snapshot(SnapshotError::Foreign { file, found }) => {
            format!("{file} belongs to {found}, which does not match this genesis or this replica's data directory")
        }
        BackupError::Snapshot(damaged) if damaged.is_damaged_chunk() => format!(
            "{damaged}. If it belongs to a backup directory, delete it from chunks/ and save again; otherwise use another replica"
        ),
        _ => error.to_string(),
    }
}
