//! The file or directory to which a backup is saved.

use super::backup_file::try_open;
use crate::error::Error;
use pbft_crypto::Digest;
use pbft_os::paths::{PathError, make_folder};
use pbft_os::{Kind, Output, is_stream, parent_directory};
use pbft_replica::{BACKUP_FILE, Backup, BackupError, claimed_last_sequence};
use pbft_storage::{CHUNK_DIRECTORY, Disk, DiskError, FileDisk, SnapshotError, is_segment};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// A backup holds client data, so it is private.
const BACKUP: Kind = Kind { name: "a backup", private: true, replaces: Some(|start| start.starts_with(b"PBFTSNAP")) };

/// The place for a backup.
pub struct Destination {
    path: PathBuf,
    cluster: Digest,
    place: Place,
}

enum Place {
    File(PendingFile),
    /// The lock keeps two saves from removing each other's files.
    Directory(FileDisk),
}

impl Destination {
    /// Opens a directory if `path` is one or ends with a slash, and otherwise a file. Fails if `path` holds anything but an earlier
    /// backup of the same `cluster`.
    pub fn open(path: &Path, cluster: Digest) -> Result<Self, Error> {
        let refused = |cause| Err(Error::from(PathError::write(path, io::Error::new(ErrorKind::AlreadyExists, cause))));
        // A backup is not written sequentially.
        if is_stream(path) {
            return refused("a backup must be a regular file, not a pipe, a device or standard output");
        }
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let folders = [parent_directory(path), parent_directory(&target), &target];
        let owner = |folder| if Path::ends_with(folder, CHUNK_DIRECTORY) { parent_directory(folder) } else { folder };
        if folders.into_iter().map(owner).any(is_data_directory) {
            return refused("it is in a replica's data directory; choose another directory");
        }
        if !path.is_dir() && !path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            let output = BACKUP.create(path).map_err(|error| PathError::write(path, error))?;
            reach_of_earlier(path, cluster)?;
            return Ok(Self { path: path.to_owned(), cluster, place: Place::File(PendingFile { path: path.to_owned(), output }) });
        }
        if has_other_files(path) {
            return refused("it is a directory that holds other files than a backup; choose an empty or a new one");
        }
        reach_of_earlier(path, cluster)?;
        make_folder(path)?;
        let place = Place::Directory(FileDisk::open(path)?);
        Ok(Self { path: path.to_owned(), cluster, place })
    }

    /// Writes the backup durably, and returns the number of bytes copied. Fails if the earlier backup reaches further.
    pub fn write(self, backup: &Backup) -> Result<u64, Error> {
        let check = || check_loses_nothing(&self.path, self.cluster, backup);
        match self.place {
            Place::File(mut file) => {
                backup.write(&mut file, "backup")?;
                // A file has no lock, so another save may have replaced it meanwhile.
                check()?;
                file.commit()
            }
            Place::Directory(mut directory) => {
                check()?;
                Ok(backup.write_directory(&mut directory)?)
            }
        }
    }
}

fn check_loses_nothing(path: &Path, cluster: Digest, backup: &Backup) -> Result<(), Error> {
    let (earlier, offered) = (reach_of_earlier(path, cluster)?, backup.contents().last_sequence().0);
    if earlier <= offered {
        return Ok(());
    }
    Err(Error::NotNewer { path: path.to_owned(), earlier, offered })
}

/// The last sequence number of the backup at `path`, or 0 if there is none that can be opened. Fails if it is another cluster's.
fn reach_of_earlier(path: &Path, cluster: Digest) -> Result<u64, Error> {
    let file = if path.is_dir() { path.join(BACKUP_FILE) } else { path.to_owned() };
    if !file.metadata().is_ok_and(|metadata| metadata.len() > 0) {
        return Ok(0);
    }
    let earlier = match try_open(path)? {
        Ok(earlier) => earlier,
        Err(SnapshotError::Damaged { .. }) => return Ok(0),
        Err(error) => return Err(BackupError::from(error).into()),
    };
    if earlier.identity().cluster != cluster {
        let cause = "it holds the backup of another cluster; choose another name";
        return Err(Error::from(PathError::write(path, io::Error::new(ErrorKind::AlreadyExists, cause))));
    }
    Ok(claimed_last_sequence(earlier))
}

/// Whether a directory holds anything but a backup, complete or not.
fn has_other_files(directory: &Path) -> bool {
    let own = [BACKUP_FILE, &format!("{BACKUP_FILE}.tmp"), CHUNK_DIRECTORY, "LOCK", "lost+found"];
    let is_foreign_backup =
        BACKUP.create(&directory.join(BACKUP_FILE)).is_err_and(|error| error.kind() == ErrorKind::AlreadyExists);
    is_foreign_backup
        || fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| own.iter().all(|own| entry.file_name() != *own))
}

/// A write-only [`Disk`] on which every name is the same pending file. Nothing is visible before [`commit`](Self::commit).
pub struct PendingFile {
    path: PathBuf,
    output: Output,
}

impl PendingFile {
    /// Makes the backup durable under its name, and returns its size.
    fn commit(self) -> Result<u64, Error> {
        let size = self.output.file().metadata().map(|metadata| metadata.len());
        Ok(self.output.commit().and(size).map_err(|error| PathError::write(&self.path, error))?)
    }

    fn error(&self, operation: &'static str, source: io::Error) -> DiskError {
        DiskError { operation, file: self.path.display().to_string(), source }
    }
}

/// Some of a replica's files begin like backups, so their directory is recognised instead: by its journal or, since a restored
/// replica may have none, by its place in a home.
fn is_data_directory(directory: &Path) -> bool {
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let is_in_home =
        directory.ends_with("data") && ["config.toml", "genesis.toml"].iter().all(|name| directory.with_file_name(name).exists());
    let mut entries = fs::read_dir(&directory).into_iter().flatten().flatten();
    is_in_home || entries.any(|entry| is_segment(&entry.file_name().to_string_lossy()))
}

impl Disk for PendingFile {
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
