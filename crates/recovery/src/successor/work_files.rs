//! The files into which a recovery unpacks a state that may not fit in memory.
//!
//! They are in the output directory and outlast a failure, so a repeated recovery does not copy them again.

use crate::data::chunk_files;
use crate::error::Error;
use pbft_os::paths::make_folder;
use pbft_replica::INITIAL_STATE_FILE;
use pbft_storage::{CHUNK_DIRECTORY, ChunkFiles};
use std::fs;
use std::path::{Path, PathBuf};

pub struct WorkFiles {
    pub output: PathBuf,
    pub chunks: Option<ChunkFiles>,
    is_new: bool,
}

impl WorkFiles {
    /// Creates the `output` directory. Fails if it holds anything but the work files of an earlier attempt.
    pub fn open(output: &Path) -> Result<Self, Error> {
        let unfinished = [CHUNK_DIRECTORY, &format!("{INITIAL_STATE_FILE}.tmp")];
        let mut entries = output.read_dir().into_iter().flatten().flatten();
        if entries.any(|entry| unfinished.iter().all(|name| entry.file_name() != *name)) {
            return Err(Error::NotEmpty(output.to_owned()));
        }
        let is_new = !output.exists();
        make_folder(output)?;
        Ok(Self { output: output.to_owned(), chunks: chunk_files(output)?, is_new })
    }

    /// Fails if a chunk could not be written.
    pub fn check_writes(&self) -> Result<(), Error> {
        let Some(chunks) = &self.chunks else { return Ok(()) };
        chunks.check_writes().map_err(|error| Error::Unpack { directory: self.output.clone(), error })
    }

    /// Removes the files once the recovery has succeeded.
    pub fn remove(self) -> Result<(), Error> {
        if let Some(chunks) = &self.chunks {
            chunks.clear()?;
        }
        // A directory that stays does no harm.
        let _ = fs::remove_dir(self.output.join(CHUNK_DIRECTORY));
        Ok(())
    }
}

impl Drop for WorkFiles {
    fn drop(&mut self) {
        if self.is_new {
            // This removes the directory only if the recovery has left it empty.
            let _ = fs::remove_dir(&self.output);
        }
    }
}
