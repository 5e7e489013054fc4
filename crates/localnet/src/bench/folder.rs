//! Creates the temporary directory for the replicas' homes, on disk or in memory.

use clap::ValueEnum;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use serde::Serialize;
use std::path::PathBuf;
use tempfile::TempDir;

/// The in-memory file system of Linux.
const MEMORY_DIRECTORY: &str = "/dev/shm";
/// The types that Linux's `statfs` reports for tmpfs and ramfs.
const MEMORY_FILE_SYSTEMS: [i128; 2] = [0x0102_1994, 0x8584_58f6];

/// The storage for the replicas' homes. Replicas call fsync in both modes; only its cost differs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// On disk.
    #[default]
    Sync,
    /// In memory, where fsync does nothing.
    Memory,
}

impl Durability {
    /// Creates a temporary directory. On Linux, also checks that it is on the requested kind of storage.
    pub fn folder(self) -> Result<TempDir, Failure> {
        let parent = match self {
            Self::Sync => std::env::temp_dir(),
            Self::Memory => PathBuf::from(MEMORY_DIRECTORY),
        };
        let io_error = |error: std::io::Error| Failure::io(format!("cannot create a directory in {}: {error}", parent.display()));
        let folder = tempfile::Builder::new().prefix("pbft-bench-").tempdir_in(&parent).map_err(io_error)?;
        if !cfg!(target_os = "linux") {
            return Ok(folder);
        }
        let file_system = rustix::fs::statfs(folder.path()).map_err(|error| io_error(error.into()))?;
        let mismatch =
            |problem| Err(Failure::new(ExitCode::Configuration, "Durability", format!("{} {problem}", parent.display())));
        match (self, MEMORY_FILE_SYSTEMS.contains(&file_system.f_type.into())) {
            (Self::Sync, true) => mismatch("is in memory, where fsync does nothing: set TMPDIR to a directory on a disk"),
            (Self::Memory, false) => mismatch("is not an in-memory file system on this machine"),
            _ => Ok(folder),
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn shared_memory_is_recognised() {
        assert!(Durability::Memory.folder().unwrap().path().starts_with(MEMORY_DIRECTORY));
    }
}
