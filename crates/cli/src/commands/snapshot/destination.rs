//! The file that `pbft snapshot save` writes.

use crate::failure::Failure;
use crate::files::write_failure;
use pbft_files::{Kind, Output, parent_directory};
use pbft_storage::{Disk, DiskError, is_segment, is_snapshot};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// A backup holds client data, so it is private.
const BACKUP: Kind = Kind { name: "a backup", private: true, replaces: Some(|start| start.starts_with(b"PBFTSNAP")) };

/// A write-only [`Disk`] on which every name is the same pending file. Nothing is visible before [`commit`](Self::commit).
pub struct Destination {
    path: PathBuf,
    output: Output,
}

impl Destination {
    /// Fails if `path` holds anything but an earlier backup.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        if is_replica_data(&fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())) {
            let cause = "this name belongs to a replica's own data; choose another directory";
            return Err(write_failure(path, &io::Error::new(ErrorKind::AlreadyExists, cause)));
        }
        let output = BACKUP.create(path).map_err(|error| write_failure(path, &error))?;
        Ok(Self { path: path.to_owned(), output })
    }

    /// Makes the backup durable under its name.
    pub fn commit(self) -> Result<(), Failure> {
        self.output.commit().map_err(|error| write_failure(&self.path, &error))
    }

    fn error(&self, operation: &'static str, source: io::Error) -> DiskError {
        DiskError { operation, file: self.path.display().to_string(), source }
    }
}

/// A replica's snapshots begin like backups, so they are recognised by their name and the journal next to them.
fn is_replica_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut neighbours = fs::read_dir(parent_directory(path)).into_iter().flatten().flatten();
    (is_snapshot(&name) || is_segment(&name)) && neighbours.any(|entry| is_segment(&entry.file_name().to_string_lossy()))
}

impl Disk for Destination {
    fn write_at(&mut self, _: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.output.file().write_all_at(bytes, offset).map_err(|source| self.error("write", source))
    }

    fn sync(&mut self, _: &str) -> Result<(), DiskError> {
        self.output.sync().map_err(|source| self.error("sync", source))
    }

    fn size(&mut self, _: &str) -> Result<u64, DiskError> {
        Err(self.error("read", ErrorKind::Unsupported.into()))
    }

    fn read_at(&mut self, _: &str, _: u64, _: u64) -> Result<Vec<u8>, DiskError> {
        Err(self.error("read", ErrorKind::Unsupported.into()))
    }

    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        Ok(Vec::new())
    }

    fn create(&mut self, _: &str) -> Result<(), DiskError> {
        Ok(())
    }

    fn rename(&mut self, _: &str, _: &str) -> Result<(), DiskError> {
        Ok(())
    }

    fn remove(&mut self, _: &str) -> Result<(), DiskError> {
        Ok(())
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        Ok(())
    }
}
