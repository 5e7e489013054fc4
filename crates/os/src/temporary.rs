//! Lists the temporary files and directories of this process, so that a program can remove them when a signal ends it.
//!
//! A temporary can hold secrets, and a process that a signal ends runs no destructors. This module installs no signal handler.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, Once, OnceLock, PoisonError};
use tempfile::{Builder, TempDir};

/// Starts the name of every temporary file or directory, so that one that a killed process has left can be recognised.
pub const TEMPORARY_PREFIX: &str = "pbft-temporary-";

static PATHS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static PREPARE: OnceLock<fn()> = OnceLock::new();
static PREPARED: Once = Once::new();

/// Has `prepare` called once, before the process creates its first temporary. A program starts to watch for signals there.
pub fn before_first_temporary(prepare: fn()) {
    PREPARE.get_or_init(|| prepare);
}

/// Removes all temporaries. The caller must then end the process, because any thread that uses a temporary now blocks for ever.
pub fn remove_temporaries() {
    let paths = lock();
    for path in paths.iter() {
        if fs::remove_file(path).is_err() {
            // Another thread may add a file during an attempt.
            while fs::remove_dir_all(path).is_err_and(|error| error.kind() == ErrorKind::DirectoryNotEmpty) {}
        }
    }
    std::mem::forget(paths);
}

/// Runs an operation that must not overlap or follow [`remove_temporaries`].
pub(crate) fn unless_removed<T>(operation: impl FnOnce() -> T) -> T {
    let _paths = lock();
    operation()
}

fn lock() -> MutexGuard<'static, BTreeSet<PathBuf>> {
    PATHS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps a temporary on the list. It must be dropped after the temporary.
#[derive(Debug)]
pub(crate) struct Listing(PathBuf);

impl Drop for Listing {
    fn drop(&mut self) {
        lock().remove(&self.0);
    }
}

/// Creates a temporary with the permissions `mode`, and lists it.
pub(crate) fn create<T: AsRef<Path>>(mode: u32, make: impl FnOnce(&Builder) -> io::Result<T>) -> io::Result<(T, Listing)> {
    if let Some(prepare) = PREPARE.get() {
        PREPARED.call_once(prepare);
    }
    let mut paths = lock();
    let temporary = make(Builder::new().prefix(TEMPORARY_PREFIX).permissions(Permissions::from_mode(mode)))?;
    let path = temporary.as_ref().to_owned();
    paths.insert(path.clone());
    Ok((temporary, Listing(path)))
}

/// A private directory, which is removed when it is dropped or by [`remove_temporaries`].
#[derive(Debug)]
pub struct TemporaryDirectory {
    directory: TempDir,
    _listing: Listing,
}

impl TemporaryDirectory {
    /// Creates the directory in `parent`.
    pub fn create(parent: &Path) -> io::Result<Self> {
        let (directory, _listing) = create(0o700, |builder| builder.tempdir_in(parent))?;
        Ok(Self { directory, _listing })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }
}
