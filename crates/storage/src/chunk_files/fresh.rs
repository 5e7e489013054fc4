//! The newest chunks, which stay in memory: all that have no file yet, and as many others as fit.
//!
//! A new chunk is likely to be read soon, because a put reads the value that it replaces, and the index merges its newest tables.

use pbft_chunkmap::Bytes;
use pbft_crypto::Digest;
use pbft_invariant::deduct;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct FreshChunks {
    /// Each chunk with the number of its arrival.
    chunks: FxHashMap<Digest, (u64, Bytes)>,
    arrivals: u64,
    unwritten: Queue,
    written: Queue,
    pub max_bytes: u64,
}

/// Chunks in the order of their arrival, and their total size.
#[derive(Debug, Default)]
struct Queue {
    digests: BTreeMap<u64, Digest>,
    bytes: u64,
}

impl Queue {
    fn insert(&mut self, digest: Digest, (arrival, bytes): &(u64, Bytes)) {
        self.digests.insert(*arrival, digest);
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
    }

    /// Returns whether the chunk was in this queue.
    fn remove(&mut self, (arrival, bytes): &(u64, Bytes)) -> bool {
        let was_here = self.digests.remove(arrival).is_some();
        deduct(&mut self.bytes, if was_here { bytes.len() as u64 } else { 0 });
        was_here
    }

    fn oldest(&self) -> Option<Digest> {
        self.digests.first_key_value().map(|(_, digest)| *digest)
    }
}

impl FreshChunks {
    pub fn get(&self, digest: &Digest) -> Option<&Bytes> {
        self.chunks.get(digest).map(|(_, bytes)| bytes)
    }

    /// A chunk, unless it has been written.
    pub fn unwritten(&self, digest: &Digest) -> Option<&Bytes> {
        self.chunks.get(digest).filter(|(arrival, _)| self.unwritten.digests.contains_key(arrival)).map(|(_, bytes)| bytes)
    }

    pub const fn unwritten_bytes(&self) -> u64 {
        self.unwritten.bytes
    }

    /// The oldest unwritten chunk, if the unwritten ones alone exceed the memory.
    pub fn excess(&self) -> Option<(Digest, Bytes)> {
        let digest = self.unwritten.oldest().filter(|_| self.unwritten.bytes > self.max_bytes)?;
        Some((digest, self.get(&digest)?.clone()))
    }

    /// Adds a chunk that has no file.
    pub fn add(&mut self, digest: Digest, bytes: Bytes) {
        self.remove(&digest);
        self.arrivals = self.arrivals.saturating_add(1);
        self.unwritten.insert(digest, self.chunks.entry(digest).or_insert((self.arrivals, bytes)));
        self.evict();
    }

    pub fn mark_written(&mut self, digest: Digest) {
        if let Some(chunk) = self.chunks.get(&digest).filter(|chunk| self.unwritten.remove(chunk)) {
            self.written.insert(digest, chunk);
        }
        self.evict();
    }

    pub fn remove(&mut self, digest: &Digest) {
        if let Some(chunk) = self.chunks.remove(digest) {
            self.unwritten.remove(&chunk);
            self.written.remove(&chunk);
        }
    }

    fn evict(&mut self) {
        while self.written.bytes.saturating_add(self.unwritten.bytes) > self.max_bytes
            && let Some(oldest) = self.written.oldest()
        {
            self.remove(&oldest);
        }
    }
}
