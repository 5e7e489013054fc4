//! Helpers for commands that open a replica's data directory directly.

use pbft_command::failure::Failure;
use pbft_process::ExitCode;
use pbft_storage::{ChunkFiles, FileDisk, LockError};
use std::path::{Path, PathBuf};

/// Returns `given/data` if that directory exists, otherwise `given`.
pub fn data_directory(given: &Path) -> PathBuf {
    let inside = given.join("data");
    if inside.is_dir() { inside } else { given.to_owned() }
}

/// Converts an error from locking a data directory to a failure.
pub fn lock_failure(error: LockError) -> Failure {
    let code = if matches!(error, LockError::Locked { .. }) { "Locked" } else { "Io" };
    Failure::new(ExitCode::Io, code, error)
}

/// Opens the data directory of a stopped replica read-only.
pub fn open_to_read(given: &Path) -> Result<FileDisk, Failure> {
    FileDisk::open_to_read(&data_directory(given)).map_err(|error| match error {
        LockError::Locked { directory } => {
            let message = format!("{} is in use: stop the replica, or give a copy of the directory", directory.display());
            Failure::new(ExitCode::Io, "Locked", message)
        }
        error => Failure::io(error),
    })
}

/// Opens the chunk files of a directory that only this command uses, to unpack a large state into it.
pub fn chunk_files(directory: &Path) -> Result<Option<ChunkFiles>, Failure> {
    ChunkFiles::open(&FileDisk::open_unlocked(directory).map_err(Failure::io)?).map_err(Failure::io)
}
