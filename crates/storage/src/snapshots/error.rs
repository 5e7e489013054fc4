//! The reasons why a snapshot cannot be saved or loaded.

use crate::{Damage, DiskError, Identity, is_chunk_file};

/// An error saving or loading a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The snapshot belongs to another replica or cluster.
    #[error("{file} belongs to {found}, not to this replica: use the data directory that was made with this key and genesis")]
    Foreign {
        /// The file.
        file: String,
        /// The owner recorded in the file.
        found: Identity,
    },
    /// The snapshot has an unsupported format version.
    #[error(
        "{file} has snapshot format {found}, this program reads format {supported}: use the version of the program that wrote it"
    )]
    Format {
        /// The file.
        file: String,
        /// The version in the file.
        found: u32,
        /// The version that this program reads and writes.
        supported: u32,
    },
    /// The file is corrupt.
    #[error("{file}, offset {offset}: {damage}")]
    Damaged {
        /// The file.
        file: String,
        /// The byte offset in the file.
        offset: u64,
        /// The kind of corruption.
        damage: Damage,
    },
    /// The length of the header or of a chunk, or the number of chunks, does not fit into 32 bits.
    #[error("the snapshot at {sequence} has a chunk length or chunk count that exceeds 32 bits; split the state differently")]
    TooLarge {
        /// The sequence number of the snapshot that was to be saved.
        sequence: u64,
    },
    /// The disk is full. The partial file was removed, and the other snapshots are unchanged.
    #[error("the disk is full, no snapshot was saved: {0}")]
    Full(DiskError),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl SnapshotError {
    /// Whether one of the snapshot's chunk files is damaged or missing.
    pub fn is_damaged_chunk(&self) -> bool {
        matches!(self, Self::Damaged { file, .. } if is_chunk_file(file))
    }
}
