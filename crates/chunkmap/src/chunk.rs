//! The interface between a map and the place where its chunks are kept.

use crate::Error;
use bytes::Bytes;
use pbft_crypto::Digest;
use std::fmt::Debug;
use std::ops::Range;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, LazyLock};

/// A handle to immutable bytes. They stay readable for as long as a clone of the handle exists.
pub type Chunk = Arc<dyn StoredChunk>;

/// Immutable bytes in memory or on disk. A read returns exactly the stored bytes or an error, so a disk must verify what it reads.
pub trait StoredChunk: Debug + Send + Sync + RefUnwindSafe {
    /// Reads a part that is likely to be read again, and is worth caching.
    fn read(&self, range: Range<usize>) -> Result<Bytes, Error>;

    /// Reads the whole chunk for a single pass, which should not displace anything from a cache.
    fn read_all(&self) -> Result<Bytes, Error>;

    /// Announces a [`read`](Self::read), so that a disk can work on several at once. It does not wait for the disk.
    #[doc(hidden)]
    fn prefetch(&self, _range: Range<usize>) {}

    /// The [`chunk_digest`] of the bytes. A chunk on disk knows it without a read.
    fn digest(&self) -> Digest;
}

/// The digest of a chunk's bytes, which is a leaf of the state's Merkle tree.
pub fn chunk_digest(chunk: &[u8]) -> Digest {
    const DOMAIN: &str = "pbft chunk";
    static EMPTY: LazyLock<Digest> = LazyLock::new(|| Digest::of(DOMAIN, &[]));
    if chunk.is_empty() { *EMPTY } else { Digest::of(DOMAIN, &[chunk]) }
}

/// Takes the chunks that a map creates.
pub trait ChunkStore: Debug + Send + Sync + RefUnwindSafe {
    /// Stores a chunk. This cannot fail, because a full disk must not change a result: a store keeps the bytes in memory until it
    /// has written them.
    fn store(&self, bytes: Bytes) -> Chunk;

    /// Whether recent reads had to wait for a disk, so that prefetching is worth its cost. No result may depend on it.
    #[doc(hidden)]
    fn has_slow_reads(&self) -> bool {
        false
    }
}

/// Keeps all chunks in memory.
#[derive(Clone, Copy, Debug)]
pub struct MemoryChunks;

impl ChunkStore for MemoryChunks {
    fn store(&self, bytes: Bytes) -> Chunk {
        Arc::new(bytes)
    }
}

impl StoredChunk for Bytes {
    fn read(&self, range: Range<usize>) -> Result<Bytes, Error> {
        self.get(range).map(|part| self.slice_ref(part)).ok_or(Error::Malformed("a position lies outside its chunk"))
    }

    fn read_all(&self) -> Result<Bytes, Error> {
        Ok(self.clone())
    }

    fn digest(&self) -> Digest {
        chunk_digest(self)
    }
}

/// A chunk that is computed on demand, and never given to a store.
pub(crate) fn computed(bytes: Vec<u8>) -> Chunk {
    Arc::new(Bytes::from(bytes))
}
