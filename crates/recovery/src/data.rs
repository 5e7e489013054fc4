//! Opens a replica's data directory.

use crate::error::Error;
use pbft_admin::ceremony::keys::DataInUse;
use pbft_storage::{ChunkFiles, FileDisk, LockError};
use std::path::{Path, PathBuf};

/// Returns `given/data` if that directory exists, otherwise `given`.
pub fn data_directory(given: &Path) -> PathBuf {
    let inside = given.join("data");
    if inside.is_dir() { inside } else { given.to_owned() }
}

/// Opens the data directory of a stopped replica read-only.
pub fn open_to_read(given: &Path) -> Result<FileDisk, Error> {
    FileDisk::open_to_read(&data_directory(given)).map_err(|error| match error {
        LockError::Locked { directory } => Error::Running(DataInUse(directory)),
        error => error.into(),
    })
}

/// Opens the chunk files of a directory that only the caller uses, to unpack a large state into it.
pub fn chunk_files(directory: &Path) -> Result<Option<ChunkFiles>, Error> {
    Ok(ChunkFiles::open(&FileDisk::open_unlocked(directory)?)?)
}
