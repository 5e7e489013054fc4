//! Errors from creating, opening and writing a journal.

use super::END_FILE;
use crate::{Damage, DiskError, Identity};

/// An error creating a journal.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// A journal already exists. It is never replaced, because the replica is bound by the votes in it (R16).
    #[error("{file} exists: a journal is created once, together with its key, and never again")]
    Exists {
        /// The name of an existing segment.
        file: String,
    },
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// An error writing to a journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The disk failed and its contents are unknown. The process must exit; a restart recovers the durable records (R15).
    #[error("the journal failed: {0}; the process must exit, and a restart recovers the durable records")]
    Disk(#[from] DiskError),
    /// There is no free space for the next segment. Nothing was written, and the call may be retried.
    #[error("the disk is full, the journal is waiting for free space: {0}")]
    Full(DiskError),
    /// An earlier disk operation failed, so the journal refuses all writes (R15).
    #[error("the journal failed earlier and accepts no more writes; the process must exit")]
    Poisoned,
    /// The records of one commit do not fit into a frame. Nothing was written.
    #[error("{bytes} bytes do not fit into one journal frame; commit fewer records at once")]
    TooLarge {
        /// The size that the frame would have.
        bytes: usize,
    },
}

impl JournalError {
    /// Classifies an error on a temporary file. The file is not yet part of the journal, so a full disk is recoverable.
    pub(super) fn from_temporary_file(error: DiskError) -> Self {
        if error.is_full() { Self::Full(error) } else { Self::Disk(error) }
    }
}

/// An error opening a journal. Except after `Disk`, the files are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory holds no journal.
    #[error(
        "the data directory is empty: it holds no journal. A key without its journal must not vote; is this the right directory?"
    )]
    Empty,
    /// The journal belongs to another replica or cluster.
    #[error("{file} belongs to {found}, not to this replica: use the data directory that was made with this key and genesis")]
    Foreign {
        /// The segment's file name.
        file: String,
        /// The owner recorded in the segment.
        found: Identity,
    },
    /// The journal has an unsupported format version.
    #[error(
        "{file} has journal format {found}, this program reads format {supported}: use the version of the program that wrote it"
    )]
    Format {
        /// The segment's file name.
        file: String,
        /// The version in the file.
        found: u32,
        /// The version that this program reads and writes.
        supported: u32,
    },
    /// A required segment, or the [end file](END_FILE), is missing.
    #[error("{file} is missing: {}. {ADVICE}", consequence(file))]
    MissingSegment {
        /// The missing file's name.
        file: String,
    },
    /// A frame or segment is valid in itself but does not continue the hash chain.
    #[error("{file}, offset {offset}: the data does not continue the journal's hash chain. {ADVICE}")]
    BrokenChain {
        /// The segment's file name.
        file: String,
        /// The byte offset in the file.
        offset: u64,
    },
    /// Data that was acknowledged as durable is corrupt.
    #[error("{file}, offset {offset}: {damage}. {ADVICE}")]
    Damaged {
        /// The segment's file name.
        file: String,
        /// The byte offset in the file.
        offset: u64,
        /// The kind of corruption.
        damage: Damage,
    },
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

fn consequence(missing: &str) -> &'static str {
    if missing == END_FILE { "the journal's newest votes may be lost too" } else { "the votes recorded in it are lost" }
}

const ADVICE: &str = "Keep the directory as it is for examination, check the disk, and do not restore an older copy: \
    a replica that has lost the record of its votes must not vote again with the same key";
