//! The files into which a recovery unpacks a state that may not fit in memory.
//!
//! They are in the output directory and outlast a failure, so a repeated recovery does not copy them again.

use crate::commands::data::chunk_files;
use pbft_command::failure::Failure;
use pbft_files::paths::make_folder;
use pbft_process::ExitCode;
use pbft_replica::INITIAL_STATE_FILE;
use pbft_storage::{CHUNK_DIRECTORY, ChunkFiles};
use std::fs;
use std::path::Path;

/// Creates the `output` directory and calls `recover` with the files. Fails if the directory holds anything else.
pub fn with_work_files<T>(output: &Path, recover: impl FnOnce(Option<&ChunkFiles>) -> Result<T, Failure>) -> Result<T, Failure> {
    let unfinished = [CHUNK_DIRECTORY, &format!("{INITIAL_STATE_FILE}.tmp")];
    if output.read_dir().into_iter().flatten().flatten().any(|entry| unfinished.iter().all(|name| entry.file_name() != *name)) {
        return Err(Failure::new(ExitCode::Io, "Exists", format!("{} is not empty: choose another", output.display())));
    }
    let is_new = !output.exists();
    make_folder(output)?;
    let files = chunk_files(output)?;
    let result = recover(files.as_ref());
    // Only an empty directory can be removed in this way, and one that stays does no harm.
    if result.is_ok() {
        files.map_or(Ok(()), |files| files.clear()).map_err(Failure::io)?;
        let _ = fs::remove_dir(output.join(CHUNK_DIRECTORY));
    } else if is_new {
        let _ = fs::remove_dir(output);
    }
    result
}
