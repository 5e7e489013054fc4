//! Durable storage for a replica: the write-ahead journal, snapshots, the chunk files of a state that is kept on disk, and the
//! chunks of a state transfer in progress.
//!
//! [`Journal`] and [`Snapshots`] do all I/O through the [`Disk`] trait. [`FileDisk`] implements it with real files.
//! [`MemoryDisk`] tracks which writes were synced, so that the simulator can crash it at any operation and tear the rest.
//!
//! Records and chunks are opaque bytes to this crate. Integers on disk are little-endian and of fixed width. No file content can
//! cause a panic or an allocation larger than the file, apart from a read buffer of at most 16 KiB.

mod chunk_files;
mod damage;
mod disk;
mod fail_point;
mod fetched;
mod fields;
mod identity;
mod journal;
mod snapshots;

pub use chunk_files::{ChunkCounts, ChunkFiles, DEFAULT_CACHE_BYTES, is_chunk_file};
pub use damage::Damage;
pub use disk::file::{CHUNK_DIRECTORY, DiskWork, FileDisk, LockError};
pub use disk::memory::{MemoryDisk, Unsynced};
pub use disk::overlay::Overlay;
pub use disk::{Disk, DiskError};
pub use fail_point::fail_point;
pub use fetched::{FetchedChunks, LostFiles};
pub use identity::Identity;
pub use journal::{
    CreateError, END_FILE, Inspection, Journal, JournalError, Location, OpenError, SEGMENT_SIZE, Summary, TornTail, is_segment,
};
pub use snapshots::stored::StoredSnapshot;
pub use snapshots::{
    Placement, Snapshot, SnapshotError, SnapshotReader, Snapshots, is_snapshot, write_backup, write_snapshot, write_stored,
};
