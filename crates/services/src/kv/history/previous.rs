//! The entry that a change replaced. From version 3 on, a large value stays in the stored chunk of its segment.

use crate::kv::entries::{METADATA_BYTES, StoredEntry};
use crate::kv::table::EntryRef;
use pbft_chunkmap::{Bytes, Chunk, Error};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A shorter value takes less memory than a reference to it.
const MIN_STORED_VALUE_BYTES: usize = 160;

/// The first failed read of a history's chunks. The reader continues with no bytes, and the store reports the failure.
pub(super) type Failure = Arc<OnceLock<Error>>;

/// The stored chunk of a segment.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub chunk: Chunk,
    pub failure: Failure,
}

impl Source {
    pub fn read_all(&self) -> Bytes {
        self.checked(self.chunk.read_all())
    }

    fn checked(&self, read: Result<Bytes, Error>) -> Bytes {
        read.map_err(|error| self.failure.set(error)).unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub(in crate::kv) enum Previous {
    InMemory(StoredEntry),
    InChunk(Arc<ChunkEntry>),
}

/// An entry whose value is in a stored chunk.
#[derive(Debug)]
pub(in crate::kv) struct ChunkEntry {
    pub without_value: StoredEntry,
    source: Source,
    value: Range<usize>,
}

impl ChunkEntry {
    pub fn value_len(&self) -> usize {
        self.value.len()
    }

    pub fn value(&self) -> Bytes {
        self.source.checked(self.source.chunk.read(self.value.clone()))
    }

    /// The whole entry, given the bytes of its chunk.
    pub(super) fn load_from(&self, chunk: &[u8]) -> StoredEntry {
        self.without_value.with_value(chunk.get(self.value.clone()).unwrap_or_default())
    }
}

impl Previous {
    /// Refers to an entry whose encoding ends at `end` in the chunk of `source`. Returns `None` if its value is too short for that.
    pub(super) fn in_chunk([key, value, metadata]: [&[u8]; 3], end: usize, source: &Source) -> Option<Self> {
        let value_end = end.saturating_sub(METADATA_BYTES);
        (value.len() >= MIN_STORED_VALUE_BYTES).then(|| {
            let (without_value, value) =
                (StoredEntry::from_parts(key, &[], metadata), value_end.saturating_sub(value.len())..value_end);
            Self::InChunk(Arc::new(ChunkEntry { without_value, source: source.clone(), value }))
        })
    }

    pub fn as_entry(&self) -> EntryRef<'_> {
        match self {
            Self::InMemory(entry) => EntryRef::InMemory(entry),
            Self::InChunk(entry) => EntryRef::InHistory(entry),
        }
    }

    pub fn encoded_len(&self) -> usize {
        self.as_entry().encoded_len()
    }
}
