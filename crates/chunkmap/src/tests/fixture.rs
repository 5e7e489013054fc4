//! Random writes, a reference model, and a chunk store that counts and fails.

use crate::{Chunk, ChunkMap, ChunkStore, Entry, Error, MemoryChunks, Sizes, StoredChunk};
use bytes::Bytes;
use pbft_crypto::seeded::Rng;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A key's metadata and value.
pub type Fields = (Vec<u8>, Vec<u8>);
pub type Model = BTreeMap<Vec<u8>, Fields>;

#[derive(Clone, Debug)]
pub enum Step {
    Put(Vec<u8>, Vec<u8>, Vec<u8>),
    Remove(Vec<u8>),
    Maintain,
}

impl Step {
    pub fn run(&self, map: &mut ChunkMap) -> Result<(), Error> {
        match self {
            Self::Put(key, metadata, value) => map.put(key, metadata, value),
            Self::Remove(key) => map.remove(key),
            Self::Maintain => map.maintain(),
        }
    }

    pub fn apply(&self, model: &mut Model) {
        match self.clone() {
            Self::Put(key, metadata, value) => drop(model.insert(key, (metadata, value))),
            Self::Remove(key) => drop(model.remove(&key)),
            Self::Maintain => {}
        }
    }
}

/// Key 0 is empty, and some keys are prefixes of others.
pub fn key(number: u64) -> Vec<u8> {
    if number == 0 { Vec::new() } else { number.to_string().into_bytes() }
}

/// Writes to `keys` keys, in phases that mostly put and phases that mostly remove.
pub fn random_steps(seed: u64, keys: u64, count: usize) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    let step = |index: usize| {
        let key = key(rng.below(keys));
        if rng.percent(1) {
            return Step::Maintain;
        }
        if rng.percent(if index * 5 / count == 3 { 90 } else { 15 }) {
            return Step::Remove(key);
        }
        let longest = if rng.percent(2) { 1500 } else { 60 };
        let [metadata, value] = [4, longest].map(|bound| index.to_le_bytes().into_iter().cycle().take(rng.index(bound)).collect());
        Step::Put(key, metadata, value)
    };
    (0..count).map(step).collect()
}

/// Like [`random_steps`], but most values are empty.
pub fn steps_with_empty_values(seed: u64, keys: u64, count: usize) -> Vec<Step> {
    let mut steps = random_steps(seed, keys, count);
    for step in &mut steps {
        if let Step::Put(_, _, value) = step
            && value.len() < 40
        {
            value.clear();
        }
    }
    steps
}

pub fn tiny() -> ChunkMap {
    ChunkMap::new(Sizes::TINY, Arc::new(MemoryChunks))
}

pub fn fields(entry: &Entry<'_>) -> Result<Fields, Error> {
    Ok((entry.metadata().to_vec(), entry.value()?.to_vec()))
}

/// The entries of a range, in the order in which a scan yields them.
pub fn scan(map: &ChunkMap, start: &[u8], end: Option<&[u8]>) -> Result<Vec<(Vec<u8>, Fields)>, Error> {
    let entries = map.scan(start, end.map(<[u8]>::to_vec))?.filter_map(|item| item.map(|item| item.entry).transpose());
    entries.map(|entry| entry.and_then(|entry| Ok((entry.key().to_vec(), fields(&entry)?)))).collect()
}

pub fn assert_holds(map: &ChunkMap, model: &Model) {
    assert_eq!(scan(map, b"", None).unwrap(), Vec::from_iter(model.clone()));
    assert_eq!(map.key_count(), Ok(model.len() as u64));
}

pub fn handles(map: &ChunkMap) -> Vec<Chunk> {
    map.freeze().unwrap().chunks().collect()
}

pub fn contents(map: &ChunkMap) -> Vec<Bytes> {
    handles(map).iter().map(|chunk| chunk.read_all().unwrap()).collect()
}

/// Counts the bytes and reads of its chunks. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct Metered(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    stored_bytes: AtomicU64,
    read_bytes: AtomicU64,
    reads: AtomicU64,
    /// The number of the one read that fails, counted from 1.
    failing_read: AtomicU64,
}

pub fn injected() -> Error {
    Error::Unreadable("injected".to_owned())
}

impl Metered {
    pub fn with_map(sizes: Sizes) -> (Self, ChunkMap) {
        let store = Self::default();
        (store.clone(), ChunkMap::new(sizes, Arc::new(store)))
    }

    pub fn stored_bytes(&self) -> u64 {
        self.0.stored_bytes.load(Relaxed)
    }

    pub fn read_bytes(&self) -> u64 {
        self.0.read_bytes.load(Relaxed)
    }

    pub fn reads(&self) -> u64 {
        self.0.reads.load(Relaxed)
    }

    /// Lets `passing` more reads succeed, and fails the one after them.
    pub fn fail_after(&self, passing: u64) {
        self.0.failing_read.store(self.reads() + passing + 1, Relaxed);
    }

    pub fn has_failed(&self) -> bool {
        self.reads() >= self.0.failing_read.load(Relaxed)
    }
}

impl ChunkStore for Metered {
    fn store(&self, bytes: Bytes) -> Chunk {
        self.0.stored_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Arc::new(MeteredChunk(self.0.clone(), bytes))
    }
}

#[derive(Debug)]
struct MeteredChunk(Arc<Counters>, Bytes);

impl StoredChunk for MeteredChunk {
    fn read(&self, range: Range<usize>) -> Result<Bytes, Error> {
        if self.0.reads.fetch_add(1, Relaxed) + 1 == self.0.failing_read.load(Relaxed) {
            return Err(injected());
        }
        self.0.read_bytes.fetch_add(range.len() as u64, Relaxed);
        self.1.read(range)
    }

    fn read_all(&self) -> Result<Bytes, Error> {
        self.read(0..self.1.len())
    }

    fn digest(&self) -> pbft_crypto::Digest {
        self.1.digest()
    }
}
