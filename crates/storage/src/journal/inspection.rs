//! The report on a journal that was read.

use crate::Identity;

/// A partly written last frame, left by a crash. It was never acknowledged, and opening the journal discards it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment's file name.
    pub file: String,
    /// The offset of the torn frame in the file.
    pub offset: u64,
    /// The number of bytes discarded.
    pub bytes: u64,
}

/// The location of a record in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location<'a> {
    /// The segment's file name.
    pub file: &'a str,
    /// The record's byte offset in the file.
    pub offset: u64,
}

/// A summary of a journal's contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The journal's owner.
    pub identity: Identity,
    /// The number of segments from the compaction point on.
    pub segments: u64,
    /// The number of frames. A frame is a group of records made durable together.
    pub frames: u64,
    /// The number of records.
    pub records: u64,
    /// The total size of the frames in bytes.
    pub bytes: u64,
    /// The torn tail that [`Journal::open`](super::Journal::open) would discard.
    pub torn: Option<TornTail>,
}

/// A journal's summary, and what its files prove about the records that it lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inspection {
    /// The journal's contents.
    pub summary: Summary,
    /// Whether a compaction has discarded earlier records.
    pub is_compacted: bool,
    /// Whether the [end file](crate::END_FILE) confirms that the newest segment is the last. It does not if a release without that file
    /// wrote the segment. A later one may then be missing unnoticed.
    pub is_end_recorded: bool,
}
