//! The [`Disk`] trait, through which this crate does all its I/O.

pub(crate) mod file;
mod lock;
pub(crate) mod memory;
mod open_files;
pub(crate) mod overlay;
mod slow_reads;

use std::io;

/// A flat directory of named files.
///
/// A write is durable after `sync` of its file. A creation, rename or removal is durable after `sync_directory`. After an error
/// the state on disk is unknown, and the caller must stop using the directory (R15).
pub trait Disk {
    /// The names of all files, in ascending order.
    fn list(&mut self) -> Result<Vec<String>, DiskError>;
    /// A file's length in bytes.
    fn size(&mut self, file: &str) -> Result<u64, DiskError>;
    /// Reads up to `length` bytes at `offset`. Returns fewer, or none, if the file ends first.
    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError>;
    /// Starts to load bytes that will be read soon, without waiting. Errors are left for that read to report.
    #[doc(hidden)]
    fn prefetch(&mut self, _file: &str, _offset: u64, _length: u64) {}
    /// Whether a recent read had to wait for the device.
    #[doc(hidden)]
    fn has_slow_reads(&self) -> bool {
        false
    }
    /// Creates an empty file, replacing any file of that name.
    fn create(&mut self, file: &str) -> Result<(), DiskError>;
    /// Writes `bytes` at `offset`, extending the file if necessary.
    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;
    /// Extends a file that ends at `offset` by `length` bytes that read as zeros, and takes the space for them. Unlike a write, this
    /// may only record that they are zeros, which makes the first sync of each later write there slower. It leaves the next
    /// sync little to do, but the new length may not be durable before that.
    fn reserve(&mut self, file: &str, offset: u64, length: usize) -> Result<(), DiskError> {
        self.write_at(file, offset, &vec![0; length])?;
        self.sync(file)
    }
    /// Makes the file's content durable (fdatasync).
    fn sync(&mut self, file: &str) -> Result<(), DiskError>;
    /// Makes all creations, renames and removals durable.
    fn sync_directory(&mut self) -> Result<(), DiskError>;
    /// Renames a file atomically, replacing any file named `to`.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError>;
    /// Removes a file.
    fn remove(&mut self, file: &str) -> Result<(), DiskError>;
    /// A new handle to the place for this directory's [`ChunkFiles`](crate::ChunkFiles), which may be the directory itself. Without
    /// one, the whole state stays in memory.
    fn chunk_directory(&self) -> Option<Box<dyn Disk + Send>> {
        None
    }
    /// Whether another process is copying the files, so that none should be removed now.
    fn is_being_copied(&self) -> bool {
        false
    }
}

/// A failed disk operation.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {file}: {source}")]
pub struct DiskError {
    /// The operation that failed, such as "read" or "write".
    pub operation: &'static str,
    /// The file's name, or "the directory".
    pub file: String,
    /// The operating system's error.
    pub source: io::Error,
}

impl DiskError {
    pub(crate) fn new(operation: &'static str, file: &str, source: io::Error) -> Self {
        Self { operation, file: file.to_owned(), source }
    }

    /// Whether the file's contents are wrong or cannot be read, so that only another copy helps.
    pub(crate) fn is_damage(&self) -> bool {
        self.source.kind() == io::ErrorKind::InvalidData
            || self.source.raw_os_error().is_some_and(|code| DAMAGE_CODES.contains(&code))
    }

    /// Whether the disk is full or the user's quota is exceeded.
    pub fn is_full(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

/// Linux reports an unreadable sector as `EIO`, and corruption that a file system finds as `EBADMSG` or `EUCLEAN`.
const DAMAGE_CODES: [i32; 3] = [5, 74, 117];

/// The file name in errors that concern the directory itself.
const DIRECTORY: &str = "the directory";

/// Implements [`Disk`] for a pointer to a disk.
macro_rules! forward_disk {
    ($($header:tt)*) => { $($header)* {
        fn list(&mut self) -> Result<Vec<String>, DiskError> {
            (**self).list()
        }
        fn size(&mut self, file: &str) -> Result<u64, DiskError> {
            (**self).size(file)
        }
        fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
            (**self).read_at(file, offset, length)
        }
        fn prefetch(&mut self, file: &str, offset: u64, length: u64) {
            (**self).prefetch(file, offset, length);
        }
        fn has_slow_reads(&self) -> bool {
            (**self).has_slow_reads()
        }
        fn create(&mut self, file: &str) -> Result<(), DiskError> {
            (**self).create(file)
        }
        fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
            (**self).write_at(file, offset, bytes)
        }
        fn reserve(&mut self, file: &str, offset: u64, length: usize) -> Result<(), DiskError> {
            (**self).reserve(file, offset, length)
        }
        fn sync(&mut self, file: &str) -> Result<(), DiskError> {
            (**self).sync(file)
        }
        fn sync_directory(&mut self) -> Result<(), DiskError> {
            (**self).sync_directory()
        }
        fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
            (**self).rename(from, to)
        }
        fn remove(&mut self, file: &str) -> Result<(), DiskError> {
            (**self).remove(file)
        }
        fn chunk_directory(&self) -> Option<Box<dyn Disk + Send>> {
            (**self).chunk_directory()
        }
        fn is_being_copied(&self) -> bool {
            (**self).is_being_copied()
        }
    }};
}

forward_disk!(impl<D: Disk> Disk for &mut D);
forward_disk!(impl Disk for Box<dyn Disk + Send>);
