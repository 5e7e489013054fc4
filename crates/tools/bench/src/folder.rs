//! Creates the temporary directory for the replicas' homes, on disk or in memory.

use clap::ValueEnum;
use pbft_node::ExitCode;
use pbft_toolkit::failure::Failure;
use serde::Serialize;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The in-memory file system of Linux.
const MEMORY_DIRECTORY: &str = "/dev/shm";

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
        let path = folder.path().canonicalize().map_err(io_error)?;
        let mounts = std::fs::read_to_string("/proc/self/mounts").map_err(io_error)?;
        let mismatch =
            |problem| Err(Failure::new(ExitCode::Configuration, "Durability", format!("{} {problem}", parent.display())));
        match (self, is_in_memory(&path, &mounts)) {
            (Self::Sync, true) => mismatch("is in memory, where fsync does nothing: set TMPDIR to a directory on a disk"),
            (Self::Memory, false) => mismatch("is not an in-memory file system on this machine"),
            _ => Ok(folder),
        }
    }
}

/// Whether `path` is on an in-memory file system. `mounts` is the content of `/proc/self/mounts`.
fn is_in_memory(path: &Path, mounts: &str) -> bool {
    let mount = |line: &str| {
        let mut fields = line.split(' ').skip(1);
        Some((PathBuf::from(fields.next()?), fields.next()?.to_owned()))
    };
    let holding = mounts.lines().filter_map(mount).filter(|(mount_point, _)| path.starts_with(mount_point));
    // If two mounts share a mount point, the later one hides the earlier.
    let nearest = holding.max_by_key(|(mount_point, _)| mount_point.components().count());
    nearest.is_some_and(|(_, kind)| kind == "tmpfs" || kind == "ramfs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_mount_decides() {
        let mounts =
            "/dev/vda / ext4 rw 0 0\ntmpfs /dev/shm tmpfs rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/vdb /tmp/disk xfs rw 0 0\n";
        for (path, in_memory) in
            [("/home/x", false), ("/dev/shm/x", true), ("/tmp/x", true), ("/tmp/disk/x", false), ("/tmpx", false)]
        {
            assert_eq!(is_in_memory(Path::new(path), mounts), in_memory, "{path}");
        }
    }
}
