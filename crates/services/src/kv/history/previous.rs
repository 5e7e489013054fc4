//! The entry that a change replaced. From version 3 on, a large value stays in a stored chunk.

use crate::kv::entries::StoredEntry;
use pbft_chunkmap::{Bytes, Chunk, Error};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A shorter value takes less memory than a reference to it.
pub(super) const MIN_STORED_VALUE_BYTES: usize = 160;

/// The first failed read of a history's chunks. The reader continues with no bytes, and the store reports the failure.
pub(super) type Failure = Arc<OnceLock<Error>>;

/// A stored chunk that holds values.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub chunk: Chunk,
    pub failure: Failure,
}

impl Source {
    pub fn read_all(&self) -> Bytes {
        self.checked(self.chunk.read_all())
    }

    pub fn read(&self, range: Range<usize>) -> Bytes {
        self.checked(self.chunk.read(range))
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
    pub(super) source: Source,
    pub(super) value: Range<usize>,
    /// The chunk's slot, unless it is the chunk of the record's segment.
    pub(super) own_slot: Option<u32>,
}

impl ChunkEntry {
    pub fn value_len(&self) -> usize {
        self.value.len()
    }

    pub fn value(&self) -> Bytes {
        self.source.read(self.value.clone())
    }

    /// The whole entry, given the bytes of its chunk.
    pub(super) fn load_from(&self, chunk: &[u8]) -> StoredEntry {
        self.without_value.with_value(chunk.get(self.value.clone()).unwrap_or_default())
    }
}

impl Previous {
    /// Refers to a value in the chunk of the record's segment.
    pub(super) fn in_segment(key: &[u8], metadata: &[u8], value: Range<usize>, source: &Source) -> Self {
        let without_value = StoredEntry::from_parts(key, &[], metadata);
        Self::InChunk(Arc::new(ChunkEntry { without_value, source: source.clone(), value, own_slot: None }))
    }

    /// The first `length` bytes of the value, or all of a shorter one.
    pub(super) fn value_start(&self, length: usize) -> Bytes {
        match self {
            Self::InMemory(entry) => entry.value().iter().take(length).copied().collect(),
            Self::InChunk(entry) => {
                let Range { start, end } = entry.value;
                entry.source.read(start..end.min(start.saturating_add(length)))
            }
        }
    }
}
