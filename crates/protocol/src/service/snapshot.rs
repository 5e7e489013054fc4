//! A service's state as a list of chunks.

use pbft_chunkmap::{Bytes, Chunk};
use std::sync::Arc;

/// An immutable copy of a service's state.
pub trait Snapshot: Send + Sync {
    /// The number of chunks, at least one.
    fn chunk_count(&self) -> u32;

    /// The canonical bytes of a chunk: equal states give equal bytes. Empty for an index beyond the last.
    fn chunk(&self, index: u32) -> Vec<u8>;

    /// A handle to a chunk that may be on disk. The replica then uses the handle instead of [`chunk`](Self::chunk), because it knows
    /// its digest and can report a failed read.
    fn stored_chunk(&self, _index: u32) -> Option<Chunk> {
        None
    }
}

impl dyn Snapshot + '_ {
    /// A handle to any chunk. One that is not stored is serialised.
    pub fn handle(&self, index: u32) -> Chunk {
        self.stored_chunk(index).unwrap_or_else(|| Arc::new(Bytes::from(self.chunk(index))))
    }

    /// Whether some chunks may be on disk.
    pub fn has_stored_chunks(&self) -> bool {
        (0..self.chunk_count()).rev().any(|index| self.stored_chunk(index).is_some())
    }
}

/// A state of one chunk, for small services.
impl Snapshot for Vec<u8> {
    fn chunk_count(&self) -> u32 {
        1
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        if index == 0 { self.clone() } else { Vec::new() }
    }
}

/// Reads the chunk with this index, to restore a state from it.
pub fn read_chunk(index: u32, chunk: Chunk) -> Result<Vec<u8>, RestoreError> {
    let bytes = chunk.read_all().map_err(|error| RestoreError { chunk: index, reason: error.to_string() })?;
    // Bytes that nothing else shares become a vector without a copy.
    drop(chunk);
    Ok(bytes.into())
}

/// The chunks are not a valid state of this service, so a different service must have written them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot restore the service from chunk {chunk}: {reason}")]
pub struct RestoreError {
    /// The index of the invalid chunk.
    pub chunk: u32,
    /// The reason why it is invalid.
    pub reason: String,
}
