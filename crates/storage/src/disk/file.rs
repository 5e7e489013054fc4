use super::{DIRECTORY, Disk, DiskError};
use crate::fail_point::{fail_point, injected_error};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const LOCK: &str = "LOCK";

/// The most bytes of one call of the system. Linux caches a file in units as large as the writes that made it, and later looks
/// through a whole unit for each small write into it, as the journal's are.
const MAX_WRITE_BYTES: usize = 64 << 10;

/// A real directory, locked against any other process for as long as this or a handle from `share` lives.
#[derive(Debug)]
pub struct FileDisk {
    directory: Arc<Directory>,
    /// Files in use. The next one that is opened takes the place of those that are synced: there may be thousands of them.
    handles: BTreeMap<String, Handle>,
    work: DiskWork,
}

/// What a handle has had done since it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskWork {
    /// Files and directories made durable.
    pub syncs: u64,
    /// Bytes written.
    pub written_bytes: u64,
}

#[derive(Debug)]
struct Handle {
    file: File,
    /// Something was written since the last sync, which must be by this handle: it learns what failed meanwhile.
    needs_sync: bool,
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    handle: File,
    _lock: Option<File>,
    writable: bool,
}

/// Why a directory was not opened.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process has it open. Two replicas with one key would contradict each other.
    #[error("{directory} is in use by another process: stop that one first, two must never write one journal")]
    Locked {
        /// The directory.
        directory: PathBuf,
    },
    /// The directory or its lock file is missing or not accessible.
    #[error("cannot open and lock {directory}: {source}; it must belong to the user that this runs as")]
    Io {
        /// The directory.
        directory: PathBuf,
        /// What the system said.
        source: io::Error,
    },
}

impl FileDisk {
    /// Opens an existing directory and locks it. From then on only its owner may look into it.
    pub fn open(directory: &Path) -> Result<Self, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let handle = File::open(directory).map_err(io_error)?;
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(directory.join(LOCK)).map_err(io_error)?;
        lock_result(lock.try_lock(), directory)?;
        // A user who has the directory by its group alone cannot change that, and goes on as before.
        let _ = handle.set_permissions(Permissions::from_mode(0o700));
        // For `holder` alone: a full disk must not keep a replica from starting.
        let _ = lock.set_len(0).and_then(|()| (&lock).write_all(std::process::id().to_string().as_bytes()));
        let opened = Directory { path: directory.to_owned(), handle, _lock: Some(lock), writable: true };
        Ok(Self::new(opened))
    }

    /// The process that has a directory open to write; none if no process has. `Locked` if it is not known which.
    pub fn holder(directory: &Path) -> Result<Option<u32>, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let mut lock = File::open(directory.join(LOCK)).map_err(io_error)?;
        match lock_result(lock.try_lock_shared(), directory) {
            Ok(()) => return Ok(None),
            Err(LockError::Locked { .. }) => {}
            Err(error) => return Err(error),
        }
        let mut process = String::new();
        lock.read_to_string(&mut process).map_err(io_error)?;
        process.parse().map(Some).map_err(|_| LockError::Locked { directory: directory.to_owned() })
    }

    /// Opens an existing directory to read what is in it; writing fails. Changes nothing, and keeps others from writing
    /// meanwhile.
    pub fn open_to_read(directory: &Path) -> Result<Self, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let handle = File::open(directory).map_err(io_error)?;
        let lock = match File::open(directory.join(LOCK)) {
            Ok(lock) => Some(lock),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io_error(error)),
        };
        if let Some(lock) = &lock {
            lock_result(lock.try_lock_shared(), directory)?;
        }
        let opened = Directory { path: directory.to_owned(), handle, _lock: lock, writable: false };
        Ok(Self::new(opened))
    }

    /// Opens a directory that no replica writes to, such as where a backup is put. Nothing is locked.
    pub fn open_unlocked(directory: &Path) -> Result<Self, LockError> {
        Self::unlocked(directory, true)
    }

    /// Opens a directory for files in it that never change once they have their name; writing fails. Nothing is locked.
    pub fn open_unlocked_to_read(directory: &Path) -> Result<Self, LockError> {
        Self::unlocked(directory, false)
    }

    fn unlocked(directory: &Path, writable: bool) -> Result<Self, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let handle = File::open(directory).map_err(io_error)?;
        Ok(Self::new(Directory { path: directory.to_owned(), handle, _lock: None, writable }))
    }

    /// A second handle on the same locked directory, for another thread that uses other files: one for the journal, one for
    /// the snapshots.
    pub fn share(&self) -> Self {
        Self { directory: Arc::clone(&self.directory), handles: BTreeMap::new(), work: DiskWork::default() }
    }

    /// What was done through this handle.
    pub const fn work(&self) -> DiskWork {
        self.work
    }

    fn new(directory: Directory) -> Self {
        Self { directory: Arc::new(directory), handles: BTreeMap::new(), work: DiskWork::default() }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.directory.path.join(file)
    }

    fn handle(&mut self, file: &str) -> io::Result<&mut Handle> {
        if !self.handles.contains_key(file) {
            let opened = OpenOptions::new().read(true).write(self.directory.writable).open(self.path(file))?;
            self.keep_open(file, opened);
        }
        self.handles.get_mut(file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn keep_open(&mut self, name: &str, file: File) {
        self.handles.retain(|_, handle| handle.needs_sync);
        self.handles.insert(name.to_owned(), Handle { file, needs_sync: false });
    }

    fn list_names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory.path)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name != LOCK && entry.path().is_file() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn read_range(&mut self, file: &str, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let handle = &self.handle(file)?.file;
        let available = handle.metadata()?.len().saturating_sub(offset);
        let mut bytes = vec![0; usize::try_from(length.min(available)).map_err(io::Error::other)?];
        handle.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

fn lock_result(lock: Result<(), TryLockError>, directory: &Path) -> Result<(), LockError> {
    let directory = directory.to_owned();
    match lock {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(LockError::Locked { directory }),
        Err(TryLockError::Error(source)) => Err(LockError::Io { directory, source }),
    }
}

impl Disk for FileDisk {
    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        self.list_names().map_err(|source| DiskError::new("list", DIRECTORY, source))
    }

    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        let size = self.handle(file).and_then(|handle| handle.file.metadata()).map(|metadata| metadata.len());
        size.map_err(|source| DiskError::new("read the size of", file, source))
    }

    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.read_range(file, offset, length).map_err(|source| DiskError::new("read", file, source))
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        // What clients asked for is nobody else's business.
        let open = || OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(self.path(file));
        let created = injected_error("create", file).and_then(|()| open());
        self.keep_open(file, created.map_err(|source| DiskError::new("create", file, source))?);
        fail_point("create", file);
        Ok(())
    }

    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let write = |handle: &mut Handle| {
            handle.needs_sync = true;
            bytes
                .chunks(MAX_WRITE_BYTES)
                .zip((offset..).step_by(MAX_WRITE_BYTES))
                .try_for_each(|(part, at)| handle.file.write_all_at(part, at))
        };
        let written = injected_error("write", file).and_then(|()| write(self.handle(file)?));
        written.map_err(|source| DiskError::new("write", file, source))?;
        self.work.written_bytes = self.work.written_bytes.saturating_add(bytes.len() as u64);
        fail_point("write", file);
        Ok(())
    }

    fn sync(&mut self, file: &str) -> Result<(), DiskError> {
        let sync = |handle: &mut Handle| {
            handle.file.sync_data()?;
            handle.needs_sync = false;
            Ok(())
        };
        let synced = injected_error("sync", file).and_then(|()| sync(self.handle(file)?));
        synced.map_err(|source| DiskError::new("sync", file, source))?;
        self.work.syncs = self.work.syncs.saturating_add(1);
        fail_point("sync", file);
        Ok(())
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        let synced = injected_error("sync", "directory").and_then(|()| self.directory.handle.sync_all());
        synced.map_err(|source| DiskError::new("sync", DIRECTORY, source))?;
        self.work.syncs = self.work.syncs.saturating_add(1);
        fail_point("sync", "directory");
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let renamed = injected_error("rename", to).and_then(|()| fs::rename(self.path(from), self.path(to)));
        renamed.map_err(|source| DiskError::new("rename", from, source))?;
        fail_point("rename", to);
        self.handles.remove(to);
        if let Some(handle) = self.handles.remove(from) {
            self.handles.insert(to.to_owned(), handle);
        }
        Ok(())
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.handles.remove(file);
        let removed = injected_error("remove", file).and_then(|()| fs::remove_file(self.path(file)));
        removed.map_err(|source| DiskError::new("remove", file, source))?;
        fail_point("remove", file);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_directory_is_refused_by_name_and_free_again_once_all_handles_are_gone() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(folder.path()).unwrap();
        let shared = disk.share();
        drop(disk);
        let error = FileDisk::open(folder.path()).unwrap_err();
        assert!(matches!(&error, LockError::Locked { directory } if directory == folder.path()));
        assert!(error.to_string().contains(folder.path().to_str().unwrap()));
        drop(shared);
        FileDisk::open(folder.path()).unwrap();
    }

    #[test]
    fn only_the_owner_may_look_into_a_directory_and_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
        let mut disk = FileDisk::open(folder.path()).unwrap();
        disk.create("a").unwrap();
        assert_eq!((mode(folder.path()), mode(&folder.path().join("a"))), (0o700, 0o600));
    }

    #[test]
    fn a_directory_that_is_only_read_is_not_changed_and_one_in_use_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a"), "content").unwrap();
        let mut disk = FileDisk::open_to_read(folder.path()).unwrap();
        assert_eq!(disk.read_at("a", 0, 99).unwrap(), b"content");
        assert!(disk.write_at("a", 0, b"x").is_err());
        assert!(!folder.path().join(LOCK).exists());

        let owner = FileDisk::open(folder.path()).unwrap();
        assert!(matches!(FileDisk::open_to_read(folder.path()), Err(LockError::Locked { .. })));
        drop(owner);
        let readers = [FileDisk::open_to_read(folder.path()).unwrap(), FileDisk::open_to_read(folder.path()).unwrap()];
        assert!(matches!(FileDisk::open(folder.path()), Err(LockError::Locked { .. })));
        drop(readers);
        FileDisk::open(folder.path()).unwrap();
    }

    #[test]
    fn of_many_files_only_those_stay_open_that_a_sync_is_owed_to() {
        let folder = tempfile::tempdir().unwrap();
        let mut disk = FileDisk::open(folder.path()).unwrap();
        let names = ["a", "b", "c", "d"];
        for name in names {
            disk.create(name).unwrap();
            disk.write_at(name, 0, name.as_bytes()).unwrap();
            if name != "b" {
                disk.sync(name).unwrap();
            }
        }
        assert_eq!(disk.handles.keys().collect::<Vec<_>>(), ["b", "d"]);
        assert_eq!(names.map(|name| disk.read_at(name, 0, 9).unwrap()), names.map(|name| name.as_bytes().to_vec()));
        assert_eq!(disk.handles.keys().collect::<Vec<_>>(), ["b", "d"]);
    }

    #[test]
    fn a_missing_directory_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        assert!(matches!(FileDisk::open(&folder.path().join("data")), Err(LockError::Io { .. })));
    }

    #[test]
    fn files_keep_what_was_written_and_the_lock_is_not_listed() {
        let folder = tempfile::tempdir().unwrap();
        let mut disk = FileDisk::open(folder.path()).unwrap();
        let size = 5;
        disk.create("a").unwrap();
        disk.write_at("a", size - 2, b"xyz").unwrap();
        disk.sync("a").unwrap();
        disk.create("b").unwrap();
        disk.rename("a", "b").unwrap();
        disk.sync_directory().unwrap();
        assert_eq!(disk.list().unwrap(), ["b"]);
        assert_eq!(disk.size("b").unwrap(), size + 1);
        assert_eq!(disk.read_at("b", size - 3, 100).unwrap(), b"\0xyz");
        assert_eq!(disk.read_at("b", size + 9, 100).unwrap(), b"");
        disk.remove("b").unwrap();
        assert_eq!(disk.read_at("b", 0, 1).unwrap_err().source.kind(), io::ErrorKind::NotFound);
    }
}
