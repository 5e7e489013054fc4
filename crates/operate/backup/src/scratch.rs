//! Temporary directories for decrypted backups, which a signal must not leave behind.

use pbft_command::failure::Failure;
use pbft_command::signals::exit_signal;
use pbft_files::paths::temporary_directory;
use pbft_process::ExitCode;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, process, thread};
use pbft_files::TemporaryDirectory;
use tokio::runtime::Builder;

static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Creates a private directory in `parent`. From then on, Ctrl-C, SIGTERM and SIGHUP remove it and end the process.
pub fn scratch_directory(parent: &Path) -> Result<TemporaryDirectory, Failure> {
    let mut directories = DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner);
    if directories.is_empty() {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(Failure::io)?;
        let signalled = runtime.block_on(async { exit_signal() })?;
        thread::spawn(move || {
            runtime.block_on(signalled);
            for directory in DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner).iter() {
                // A download may add a file during an attempt.
                while fs::remove_dir_all(directory).is_err_and(|error| error.kind() == ErrorKind::DirectoryNotEmpty) {}
            }
            process::exit(ExitCode::Interrupted as i32);
        });
    }
    Ok(temporary_directory(parent).inspect(|directory| directories.push(directory.path().to_owned()))?)
}
