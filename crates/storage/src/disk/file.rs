//! [`FileDisk`]: the [`Disk`] backed by a real directory, with a lock against other processes.

use super::lock::LockFile;
use super::open_files::OpenFiles;
use super::slow_reads::SlowReads;
use super::{DIRECTORY, Disk, DiskError};
use crate::fail_point::{fail_point, injected_error};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

const LOCK: &str = "LOCK";
/// The subdirectory for chunk files. Listing thousands of them would slow down the work on the other files.
pub const CHUNK_DIRECTORY: &str = "chunks";
/// The lock file holds only a process id.
const MAX_LOCK_BYTES: u64 = 32;

/// Maximum size of one write system call. Linux caches a file in units as large as the writes that created it. Each later small
/// write, such as a journal frame, scans a whole unit, so large units are slow.
const MAX_WRITE_BYTES: usize = 64 << 10;

/// A read of up to this size first skips the query for the size of the file, which saves a system call.
const MAX_OPTIMISTIC_BYTES: u64 = 16 << 10;

/// A real directory. If opened with a lock, it stays locked until this value and all handles from [`share`](Self::share) are
/// dropped.
#[derive(Debug)]
pub struct FileDisk {
    directory: Arc<Directory>,
    /// The subdirectory that holds the files, if any. It is created with its first file.
    subdirectory: Option<PathBuf>,
    /// Open files. Opening a file closes all those without unsynced writes, because a directory may hold thousands.
    handles: BTreeMap<String, Handle>,
    /// The files of the subdirectory that stay open for reads.
    open_chunks: Arc<OpenFiles>,
    work: DiskWork,
    slow_reads: SlowReads,
}

/// I/O counters of one [`FileDisk`] handle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskWork {
    /// Number of file and directory syncs.
    pub syncs: u64,
    /// Bytes written.
    pub written_bytes: u64,
}

#[derive(Debug)]
struct Handle {
    file: Arc<File>,
    /// The file has unsynced writes. The handle must stay open, because only a sync through it reports their errors.
    needs_sync: bool,
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    handle: File,
    _lock: Option<LockFile>,
    writable: bool,
}

/// An error opening or locking a directory.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock. Two replicas with one key would sign conflicting messages.
    #[error(
        "{directory} is in use by another process; stop that process first, because two processes must never write one journal"
    )]
    Locked {
        /// The directory.
        directory: PathBuf,
    },
    /// The directory or its lock file is missing or not accessible.
    #[error("cannot open and lock {directory}: {source}; it must belong to the user that runs this program")]
    Io {
        /// The directory.
        directory: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

impl FileDisk {
    /// Opens an existing directory, locks it exclusively and restricts its permissions to the owner.
    pub fn open(directory: &Path) -> Result<Self, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let handle = File::open(directory).map_err(io_error)?;
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(directory.join(LOCK)).map_err(io_error)?;
        lock_result(lock.try_lock(), directory)?;
        // This fails for a user who has access only through the group. The permissions then stay as they are.
        let _ = handle.set_permissions(Permissions::from_mode(0o700));
        // Only `holder` reads the process id. Errors are ignored so that a full disk does not prevent a start.
        let _ = lock.set_len(0).and_then(|()| (&lock).write_all(std::process::id().to_string().as_bytes()));
        let opened = Directory { path: directory.to_owned(), handle, _lock: Some(LockFile(lock)), writable: true };
        Ok(Self::new(opened))
    }

    /// Checks that [`open`](Self::open) could write the lock file, if there is one. Takes no lock and changes nothing.
    pub fn check_lock_file(directory: &Path) -> Result<(), LockError> {
        match OpenOptions::new().write(true).open(directory.join(LOCK)) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(LockError::Io { directory: directory.to_owned(), source })
            }
            _ => Ok(()),
        }
    }

    /// The id of the process that holds the exclusive lock, if any. Fails with `Locked` if the lock is held but the id is
    /// unknown.
    pub fn holder(directory: &Path) -> Result<Option<u32>, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let lock = File::open(directory.join(LOCK)).map(LockFile).map_err(io_error)?;
        match lock_result(lock.0.try_lock_shared(), directory) {
            Ok(()) => return Ok(None),
            Err(LockError::Locked { .. }) => {}
            Err(error) => return Err(error),
        }
        let mut process = String::new();
        (&lock.0).take(MAX_LOCK_BYTES).read_to_string(&mut process).map_err(io_error)?;
        process.parse().map(Some).map_err(|_| LockError::Locked { directory: directory.to_owned() })
    }

    /// Opens an existing directory read-only. Changes nothing on disk, and takes a shared lock that keeps writers out.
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
        let opened = Directory { path: directory.to_owned(), handle, _lock: lock.map(LockFile), writable: false };
        Ok(Self::new(opened))
    }

    /// Opens a directory without locking it. Use it for directories that no replica writes to, such as a backup destination.
    pub fn open_unlocked(directory: &Path) -> Result<Self, LockError> {
        Self::unlocked(directory, true)
    }

    /// Opens a directory read-only without locking it. Use it only for files that never change once they have their final name.
    pub fn open_unlocked_to_read(directory: &Path) -> Result<Self, LockError> {
        Self::unlocked(directory, false)
    }

    fn unlocked(directory: &Path, writable: bool) -> Result<Self, LockError> {
        let io_error = |source| LockError::Io { directory: directory.to_owned(), source };
        let handle = File::open(directory).map_err(io_error)?;
        Ok(Self::new(Directory { path: directory.to_owned(), handle, _lock: None, writable }))
    }

    /// Returns another handle to the directory that shares its lock. Handles must work on different files, for example one thread
    /// on the journal and another on the snapshots.
    pub fn share(&self) -> Self {
        Self {
            directory: Arc::clone(&self.directory),
            subdirectory: self.subdirectory.clone(),
            handles: BTreeMap::new(),
            open_chunks: Arc::clone(&self.open_chunks),
            work: DiskWork::default(),
            slow_reads: SlowReads::default(),
        }
    }

    /// Keeps a running replica from removing chunk files until the returned lock is dropped. Returns `None` if it has none.
    pub fn keep_chunk_files(&self) -> Result<Option<File>, LockError> {
        let directory = self.directory.path.join(CHUNK_DIRECTORY);
        match File::open(&directory).and_then(|lock| lock.lock_shared().map(|()| lock)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            locked => locked.map(Some).map_err(|source| LockError::Io { directory, source }),
        }
    }

    /// Sets the number of chunk files that all handles of the directory together keep open for reads.
    pub fn set_open_chunk_files(&self, files: u64) {
        self.open_chunks.set_capacity(files);
    }

    /// The I/O counters of this handle.
    pub const fn work(&self) -> DiskWork {
        self.work
    }

    fn new(directory: Directory) -> Self {
        Self {
            directory: Arc::new(directory),
            subdirectory: None,
            handles: BTreeMap::new(),
            open_chunks: Arc::new(OpenFiles::new()),
            work: DiskWork::default(),
            slow_reads: SlowReads::default(),
        }
    }

    fn location(&self) -> &Path {
        self.subdirectory.as_ref().unwrap_or(&self.directory.path)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.location().join(file)
    }

    fn lacks_subdirectory(&self) -> io::Result<bool> {
        self.subdirectory.as_ref().map_or(Ok(false), |path| path.try_exists().map(|exists| !exists))
    }

    fn create_file(&self, file: &str) -> io::Result<File> {
        // The files contain client requests, so only the owner may read them.
        if self.lacks_subdirectory()? {
            DirBuilder::new().mode(0o700).create(self.location())?;
            self.directory.handle.sync_all()?;
        }
        OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(self.path(file))
    }

    fn sync_entries(&self) -> io::Result<()> {
        match &self.subdirectory {
            Some(_) if self.lacks_subdirectory()? => Ok(()),
            Some(path) => File::open(path)?.sync_all(),
            None => self.directory.handle.sync_all(),
        }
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
        self.handles.insert(name.to_owned(), Handle { file: Arc::new(file), needs_sync: false });
    }

    /// A file to read from. A pass over a whole chunk file asks for its size first, and so uses a handle of its own. It thus
    /// displaces no open file, and notices a file that another process has removed.
    fn readable(&mut self, file: &str) -> io::Result<Arc<File>> {
        if self.subdirectory.is_none() || self.handles.contains_key(file) {
            return Ok(Arc::clone(&self.handle(file)?.file));
        }
        self.handles.retain(|_, handle| handle.needs_sync);
        self.open_chunks.get_or_open(file, || File::open(self.path(file)))
    }

    fn close_chunk(&self, file: &str) {
        if self.subdirectory.is_some() {
            self.open_chunks.close(file);
        }
    }

    fn list_names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        if self.lacks_subdirectory()? {
            return Ok(names);
        }
        for entry in fs::read_dir(self.location())? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name != LOCK && (entry.file_type().is_ok_and(|kind| kind.is_file()) || entry.path().is_file()) {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn read_range(&mut self, file: &str, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let handle = self.readable(file)?;
        if length <= MAX_OPTIMISTIC_BYTES {
            let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
            if handle.read_at(&mut bytes, offset).is_ok_and(|count| count == bytes.len()) {
                return Ok(bytes);
            }
        }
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
        let began = Instant::now();
        let read = self.read_range(file, offset, length);
        self.slow_reads.record(length, began, Instant::now());
        read.map_err(|source| DiskError::new("read", file, source))
    }

    #[cfg(target_os = "linux")]
    fn prefetch(&mut self, file: &str, offset: u64, length: u64) {
        use rustix::fs::{Advice, fadvise};
        if let Ok(handle) = self.readable(file) {
            // A length of 0 would stand for the rest of the file.
            let _ = fadvise(&*handle, offset, length.max(1).try_into().ok(), Advice::WillNeed);
        }
    }

    fn has_slow_reads(&self) -> bool {
        self.slow_reads.are_recent(Instant::now())
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        let created = injected_error("create", file).and_then(|()| self.create_file(file));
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

    #[cfg(target_os = "linux")]
    fn reserve(&mut self, file: &str, offset: u64, length: usize) -> Result<(), DiskError> {
        use rustix::fs::{FallocateFlags, fallocate};
        let reserved = injected_error("write", file).and_then(|()| self.handle(file)).and_then(|handle| {
            handle.needs_sync = true;
            Ok(fallocate(&*handle.file, FallocateFlags::empty(), offset, length as u64)?)
        });
        fail_point("write", file);
        match reserved {
            Err(error) if matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::Interrupted) => {
                self.write_at(file, offset, &vec![0; length]).and_then(|()| self.sync(file))
            }
            reserved => reserved.map_err(|source| DiskError::new("reserve space for", file, source)),
        }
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
        let synced = injected_error("sync", "directory").and_then(|()| self.sync_entries());
        synced.map_err(|source| DiskError::new("sync", DIRECTORY, source))?;
        self.work.syncs = self.work.syncs.saturating_add(1);
        fail_point("sync", "directory");
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let renamed = injected_error("rename", to).and_then(|()| fs::rename(self.path(from), self.path(to)));
        renamed.map_err(|source| DiskError::new("rename", from, source))?;
        fail_point("rename", to);
        self.close_chunk(from);
        self.close_chunk(to);
        self.handles.remove(to);
        if let Some(handle) = self.handles.remove(from) {
            self.handles.insert(to.to_owned(), handle);
        }
        Ok(())
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.handles.remove(file);
        let removed = injected_error("remove", file).and_then(|()| fs::remove_file(self.path(file)));
        self.close_chunk(file);
        removed.map_err(|source| DiskError::new("remove", file, source))?;
        fail_point("remove", file);
        Ok(())
    }

    fn chunk_directory(&self) -> Option<Box<dyn Disk + Send>> {
        Some(Box::new(Self { subdirectory: Some(self.directory.path.join(CHUNK_DIRECTORY)), ..self.share() }))
    }

    fn is_being_copied(&self) -> bool {
        let directory = File::open(self.location()).map(LockFile);
        directory.is_ok_and(|directory| matches!(directory.0.try_lock(), Err(TryLockError::WouldBlock)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_stays_locked_until_all_handles_are_dropped() {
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
    fn a_descriptor_that_a_child_process_inherits_does_not_keep_the_lock() {
        let folder = tempfile::tempdir().unwrap();
        for open in [FileDisk::open, FileDisk::open_to_read] {
            let disk = open(folder.path()).unwrap();
            let Directory { _lock: lock, .. } = &*disk.directory;
            // A clone shares the lock in the same way as the copy that `fork` makes.
            let _inherited = lock.as_ref().unwrap().0.try_clone().unwrap();
            drop(disk);
            assert_eq!(FileDisk::holder(folder.path()).unwrap(), None);
            FileDisk::open(folder.path()).unwrap();
        }
    }

    #[test]
    fn a_query_or_a_refused_open_leaves_the_holder_its_lock() {
        let folder = tempfile::tempdir().unwrap();
        let _disk = FileDisk::open(folder.path()).unwrap();
        for _ in 0..2 {
            assert_eq!(FileDisk::holder(folder.path()).unwrap(), Some(std::process::id()));
            assert!(matches!(FileDisk::open(folder.path()), Err(LockError::Locked { .. })));
        }
    }

    #[test]
    fn only_the_owner_can_access_the_directory_and_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
        let mut disk = FileDisk::open(folder.path()).unwrap();
        disk.create("a").unwrap();
        assert_eq!((mode(folder.path()), mode(&folder.path().join("a"))), (0o700, 0o600));
    }

    #[test]
    fn read_only_access_changes_nothing_and_excludes_writers() {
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
    fn only_unsynced_files_and_the_latest_file_stay_open() {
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
    fn chunk_files_stay_open_until_any_handle_removes_or_replaces_them() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(folder.path()).unwrap();
        let mut reader = disk.chunk_directory().unwrap();
        let mut writer = disk.chunk_directory().unwrap();
        for name in ["a", "b", "c", "d"] {
            writer.create(name).unwrap();
            writer.write_at(name, 0, name.as_bytes()).unwrap();
            assert_eq!(reader.read_at(name, 0, 1).unwrap(), name.as_bytes());
        }
        fs::remove_file(folder.path().join(CHUNK_DIRECTORY).join("a")).unwrap();
        assert_eq!(reader.read_at("a", 0, 1).unwrap(), b"a");
        assert_eq!(reader.size("a").unwrap_err().source.kind(), io::ErrorKind::NotFound);

        writer.remove("b").unwrap();
        writer.rename("c", "d").unwrap();
        assert_eq!(reader.read_at("d", 0, 1).unwrap(), b"c");
        for name in ["b", "c"] {
            assert_eq!(reader.read_at(name, 0, 1).unwrap_err().source.kind(), io::ErrorKind::NotFound);
        }
    }

    #[test]
    fn a_missing_directory_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        assert!(matches!(FileDisk::open(&folder.path().join("data")), Err(LockError::Io { .. })));
    }

    #[test]
    fn file_operations_work_and_the_lock_file_is_not_listed() {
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
