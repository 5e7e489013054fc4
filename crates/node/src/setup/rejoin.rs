//! Operator actions: rejoining after a lost disk (R16) and repairing a diverged state (R9).

use crate::exit::recovery_exit_code;
use crate::setup::home::{Home, random_secret};
use crate::setup::home_error::HomeError;
use pbft_os::{ExitCode, create_directory};
use pbft_replica::{RejoinError, RepairError, create_learner, import_restored_batches};
use pbft_storage::{
    Disk, END_FILE, FileDisk, Identity, LockError, SEGMENT_SIZE, SnapshotError, SnapshotReader, Snapshots, is_segment, is_snapshot,
};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The subdirectory of `data/` in which a learner's journal is built before it is moved into place.
const STAGING_DIRECTORY: &str = "rejoin";

/// An error from [`rejoin()`] or [`repair`].
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// The replica still has a journal.
    #[error(
        "{path} holds a journal: --rejoin is for a replica that lost its own. If it rejoined before, start it without --rejoin; \
         if this one is damaged or was rolled back, move {path} away first"
    )]
    HasJournal {
        /// The data directory.
        path: PathBuf,
    },
    /// The home is not usable.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The data directory is in use or not accessible.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The learner's journal could not be created.
    #[error("cannot create a learner's journal in {path}: {source}")]
    Rejoin {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: RejoinError,
    },
    /// The learner's journal could not be moved into place.
    #[error("cannot create a learner's journal in {path}: {source}")]
    Io {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The replica needs no repair, or cannot be repaired.
    #[error("{path}: {source}")]
    Repair {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: RepairError,
    },
}

impl OperatorError {
    /// The process's exit code for this error.
    pub const fn exit_code(&self) -> ExitCode {
        match self {
            Self::HasJournal { .. } => ExitCode::Configuration,
            Self::Home(error) => error.exit_code(),
            Self::Repair { source, .. } => match source {
                RepairError::Healthy | RepairError::UnderWay | RepairError::NotOfItsState(_) => ExitCode::No,
                RepairError::Read(error) => recovery_exit_code(error),
                RepairError::Journal(_) => ExitCode::Io,
            },
            Self::Lock(_) | Self::Rejoin { .. } | Self::Io { .. } => ExitCode::Io,
        }
    }
}

/// Recreates `data/` for a replica that lost it. The new journal's first record marks the replica as a learner, so its key never
/// votes again (R16). Existing snapshots and restored batches are kept, and are checked at startup.
pub fn rejoin(home: &Home) -> Result<(), OperatorError> {
    let path = home.data();
    let io_error = |source| OperatorError::Io { path: path.clone(), source };
    create_directory(&path).map_err(io_error)?;
    // Holds the directory lock until this function returns.
    let data = FileDisk::open(&path)?;
    match home.check_data() {
        Err(HomeError::NoJournal { .. }) => {}
        Ok(()) => return Err(OperatorError::HasJournal { path }),
        // An unreadable journal still counts as a journal.
        Err(error) => return Err(error.into()),
    }
    if !home.is_founder() {
        adopt_snapshots(&data, &home.identity()).map_err(|error| io_error(io::Error::other(error)))?;
    }
    let staging = path.join(STAGING_DIRECTORY);
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(io_error)?;
    }
    fs::create_dir(&staging).map_err(io_error)?;
    let secret = random_secret().map_err(io_error)?;
    let created = create_learner(FileDisk::open(&staging)?, &home.identity(), &secret, SEGMENT_SIZE);
    let mut journal = created.map_err(|source| OperatorError::Rejoin { path: path.clone(), source })?;
    // This end names only the first segment, so it suits any part of the journal that a crash leaves in place.
    fs::copy(staging.join(END_FILE), path.join(END_FILE))
        .and_then(|_| File::open(path.join(END_FILE))?.sync_all())
        .map_err(io_error)?;
    let imported = import_restored_batches(data.share(), &home.identity(), &mut journal);
    drop(journal);
    let imported = imported.map_err(|error| io_error(io::Error::other(error)))?;
    move_into_place(&staging, &path).map_err(io_error)?;
    imported.map_or(Ok(()), |file| fs::remove_file(path.join(file))).map_err(io_error)
}

/// After a rotation, snapshots name the old key as their owner, whereas the learner's journal will name the current one.
fn adopt_snapshots(data: &FileDisk, identity: &Identity) -> Result<(), SnapshotError> {
    let mut snapshots = Snapshots::open(data.share(), identity)?;
    let files = data.share().list()?.into_iter().filter(|file| is_snapshot(file));
    // A damaged one is left for the start to report.
    let readers = files.filter_map(|file| SnapshotReader::open(data.share(), &file).ok());
    readers.filter(|reader| reader.identity() != identity).try_for_each(|reader| snapshots.adopt(reader))
}

/// Moves the segments into `data`, oldest first and each with an atomic rename: a journal without its learner record would allow
/// voting. The end file that names them all follows last.
fn move_into_place(staging: &Path, data: &Path) -> io::Result<()> {
    let files: Vec<_> = fs::read_dir(staging)?.collect::<Result<_, _>>()?;
    let segments = files.iter().map(fs::DirEntry::file_name).filter(|name| is_segment(&name.to_string_lossy()));
    File::open(data)?.sync_all()?;
    for file in segments.collect::<BTreeSet<_>>().into_iter().chain([END_FILE.into()]) {
        fs::rename(staging.join(&file), data.join(&file))?;
        File::open(data)?.sync_all()?;
    }
    fs::remove_dir_all(staging)
}

/// Marks a replica that halted on a diverged state for repair: its next start fetches a certified state (R9). Returns the alarm
/// that halted it. The replica must not be running.
pub fn repair(home: &Home) -> Result<String, OperatorError> {
    home.check_data()?;
    let path = home.data();
    let repaired = pbft_replica::repair(FileDisk::open(&path)?, &home.data_identity()?);
    repaired.map(|alarm| alarm.to_string()).map_err(|source| OperatorError::Repair { path, source })
}
