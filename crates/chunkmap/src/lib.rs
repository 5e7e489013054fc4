//! A deterministic ordered map for replicated state that is larger than memory.
//!
//! Values are appended to a `log`, and an `index` maps each key to the position of its value. The index is a log-structured merge
//! tree (O'Neil et al., 1996), and keeping the values out of it follows WiscKey (Lu et al., 2016). Both consist of immutable chunks,
//! which a [`ChunkStore`] keeps in memory or on disk.
//!
//! The same writes give the same chunks on every replica: merging the index and cleaning the log are part of the writes, and never
//! depend on a cache, a clock or a thread. The checkpoint digest therefore covers the index too, and a replica can fetch a damaged
//! part of it from its peers like any other chunk.
//!
//! ```
//! use pbft_chunkmap::{ChunkMap, MemoryChunks, Sizes};
//! use std::sync::Arc;
//!
//! let mut map = ChunkMap::new(Sizes::STANDARD, Arc::new(MemoryChunks));
//! map.put(b"greeting", b"version 1", b"hello")?;
//! let frozen = map.freeze()?;
//! map.remove(b"greeting")?;
//!
//! let copy = ChunkMap::open(Sizes::STANDARD, Arc::new(MemoryChunks), &frozen.chunks().collect::<Vec<_>>())?;
//! let entry = copy.get(b"greeting")?.expect("the frozen map has the key");
//! assert_eq!((entry.metadata(), &entry.value()?[..]), (&b"version 1"[..], &b"hello"[..]));
//! # Ok::<(), pbft_chunkmap::Error>(())
//! ```

mod chunk;
mod encoding;
mod entry;
mod error;
mod frozen;
mod index;
mod key_prefix;
mod log;
mod map;
mod sizes;
mod slots;
#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests;

pub use bytes::Bytes;
pub use chunk::{Chunk, ChunkStore, MemoryChunks, StoredChunk, chunk_digest};
pub use entry::{Entry, Scanned};
pub use error::Error;
pub use frozen::FrozenMap;
pub use key_prefix::Prefixed;
pub use map::ChunkMap;
pub use map::erase::Erasure;
pub use sizes::{MAX_KEY_BYTES, MAX_METADATA_BYTES, MAX_VALUE_BYTES, Sizes};
