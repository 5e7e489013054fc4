//! A program's state in format 1: an ordered map of text, and its size.
//!
//! | chunk | contents |
//! |---|---|
//! | 0 | the format as 4 bytes, and the used bytes as 8, both little-endian |
//! | from 1 | the chunks of a [`ChunkMap`] with separating sizes |
//!
//! A short value is its entry's metadata, which the map's index holds, so reading it takes only the lookup. A longer one is the entry's
//! value. The other part is empty.

use crate::entries::Entries;
use crate::limits::ENTRY_OVERHEAD_BYTES;
use crate::lines::Writes;
use pbft_chunkmap::{Chunk, ChunkMap, ChunkStore, Entry, Error, FrozenMap, MemoryChunks, Sizes};
use pbft_protocol::service::{RestoreError, Snapshot, read_chunk};
use std::sync::Arc;

/// The number of the layout of the chunks. It also covers the moments of the map's upkeep, and the bytes that an entry counts for.
const FORMAT: u32 = 1;
/// The longest value in the index. Compaction rewrites the index many times, which for a longer value costs more than a read.
const MAX_SHORT_VALUE_BYTES: usize = 64;

pub(crate) struct State {
    map: ChunkMap,
    store: Arc<dyn ChunkStore>,
    used_bytes: u64,
}

impl State {
    pub fn new(sizes: Sizes) -> Self {
        let store = Arc::new(MemoryChunks);
        let mut map = ChunkMap::new(sizes.for_values_in_metadata(), store.clone());
        map.start_separating();
        Self { map, store, used_bytes: 0 }
    }

    pub fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) {
        self.map.set_store(store.clone());
        self.store = store;
    }

    pub fn restore(&mut self, chunks: &[Chunk]) -> Result<(), RestoreError> {
        let foreign = || RestoreError { chunk: 0, reason: "it is not the state of a program".to_owned() };
        let (header, map) = chunks.split_first().ok_or_else(foreign)?;
        let header = read_chunk(0, header.clone())?;
        let used_bytes = header.strip_prefix(&FORMAT.to_le_bytes()).and_then(|rest| rest.try_into().ok()).ok_or_else(foreign)?;
        let opened = ChunkMap::open(*self.map.sizes(), self.store.clone(), map);
        self.map = opened.map_err(|error| RestoreError { chunk: 1, reason: error.to_string() })?;
        self.used_bytes = u64::from_le_bytes(used_bytes);
        Ok(())
    }

    /// The bytes that count towards the quota.
    pub const fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Whether the state would have more than `limit` used bytes after these writes.
    pub fn would_exceed(&self, writes: &Writes, limit: u64) -> Result<bool, Error> {
        let added = writes.iter().map(|(key, value)| written_bytes(key, value.as_deref()));
        let mut used_bytes = added.fold(self.used_bytes, u64::saturating_add);
        // Writes that fit even if they replace nothing need no lookup.
        for key in writes.keys() {
            if used_bytes <= limit {
                break;
            }
            used_bytes = used_bytes.saturating_sub(self.stored_bytes(key)?);
        }
        Ok(used_bytes > limit)
    }

    /// The bytes that a key counts for at present.
    fn stored_bytes(&self, key: &str) -> Result<u64, Error> {
        Ok(self.map.get(key.as_bytes())?.map_or(0, |entry| entry_bytes(key, value_len(&entry))))
    }

    /// Applies writes in the order of their keys.
    pub fn apply(&mut self, writes: &Writes) -> Result<(), Error> {
        for (key, value) in writes {
            // The map remembers its lookups, so the write does not repeat this one.
            let old = self.stored_bytes(key)?;
            match value {
                Some(value) if value.len() <= MAX_SHORT_VALUE_BYTES => self.map.put(key.as_bytes(), value.as_bytes(), &[])?,
                Some(value) => self.map.put(key.as_bytes(), &[], value.as_bytes())?,
                None => self.map.remove(key.as_bytes())?,
            }
            let new = written_bytes(key, value.as_deref());
            self.used_bytes = self.used_bytes.saturating_add(new).saturating_sub(old);
        }
        if !writes.is_empty() && self.map.needs_maintenance() {
            self.map.maintain()?;
        }
        Ok(())
    }

    pub fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(FrozenState { used_bytes: self.used_bytes, map: self.map.freeze().ok() })
    }

    pub fn changed_chunks(&mut self) -> Vec<u32> {
        let of_map = self.map.changed_chunks().into_iter().map(|index| index.saturating_add(1));
        std::iter::once(0).chain(of_map).collect()
    }
}

impl Entries for State {
    fn value(&self, key: &str) -> Result<Option<String>, Error> {
        self.map.get(key.as_bytes())?.as_ref().map(value_of).transpose()
    }

    fn walk(&self, from: &str, to: Option<&str>, take: &mut dyn FnMut(String, String) -> bool) -> Result<(), Error> {
        for scanned in self.map.scan(from.as_bytes(), to.map(|to| to.as_bytes().to_vec()))? {
            let Some(entry) = scanned?.entry else { continue };
            if !take(text(entry.key())?, value_of(&entry)?) {
                break;
            }
        }
        Ok(())
    }
}

fn entry_bytes(key: &str, value_bytes: usize) -> u64 {
    ENTRY_OVERHEAD_BYTES.saturating_add(key.len() as u64).saturating_add(value_bytes as u64)
}

fn written_bytes(key: &str, value: Option<&str>) -> u64 {
    value.map_or(0, |value| entry_bytes(key, value.len()))
}

fn value_of(entry: &Entry<'_>) -> Result<String, Error> {
    if entry.value_len() == 0 { text(entry.metadata()) } else { text(&entry.value()?) }
}

fn value_len(entry: &Entry<'_>) -> usize {
    entry.metadata().len().saturating_add(entry.value_len())
}

fn text(bytes: &[u8]) -> Result<String, Error> {
    str::from_utf8(bytes).map(str::to_owned).or(Err(Error::Malformed("a key or a value is not UTF-8")))
}

struct FrozenState {
    used_bytes: u64,
    /// `None` after a failed write. The replica then discards the snapshot.
    map: Option<FrozenMap>,
}

impl Snapshot for FrozenState {
    fn chunk_count(&self) -> u32 {
        self.map.as_ref().map_or(0, FrozenMap::chunk_count).saturating_add(1)
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        if index == 0 {
            return [&FORMAT.to_le_bytes()[..], &self.used_bytes.to_le_bytes()].concat();
        }
        self.stored_chunk(index).and_then(|chunk| chunk.read_all().ok()).map(Vec::from).unwrap_or_default()
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        Some(self.map.as_ref()?.chunk(index.checked_sub(1)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_chunkmap::chunk_digest;

    #[test]
    fn a_value_moves_between_the_index_and_the_log_as_its_length_changes() {
        let mut state = State::new(Sizes::TINY);
        for (length, in_index, used_bytes) in [(0, 0, 65), (64, 64, 129), (65, 0, 130), (1, 1, 66)] {
            let value = "v".repeat(length);
            state.apply(&Writes::from([("k".to_owned(), Some(value.clone()))])).unwrap();
            assert_eq!(state.map.get(b"k").unwrap().unwrap().metadata().len(), in_index);
            assert_eq!((state.value("k"), state.used_bytes()), (Ok(Some(value)), used_bytes));
        }
    }

    #[test]
    fn a_small_state_of_format_1_has_exactly_these_bytes() {
        let mut state = State::new(Sizes::STANDARD);
        state.apply(&Writes::from([("a".to_owned(), Some("s".repeat(64))), ("b".to_owned(), Some("l".repeat(65)))])).unwrap();
        let map_header: [&[u8]; 8] = [
            &[2, 0, 0, 0, 0, 0, 0, 0], // keys
            &[0; 8],                   // the cleaner's position
            &[1, 0, 0, 0, 1, 0, 0, 0], // the tail is slot 1
            &[149, 0, 0, 0],           // the size of the head
            &[1, 0, 0, 0, 0, 0, 0, 0, 64, b'a'],
            &[b's'; 64],
            &[1, 0, 0, 0, 65, 0, 0, 0, 0, b'b'],
            &[b'l'; 65],
        ];
        let snapshot = state.snapshot();
        assert_eq!(snapshot.chunk(0), [1, 0, 0, 0, 3, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(snapshot.chunk(1), map_header.concat());
        // Only the record of the long value is live.
        assert_eq!(snapshot.chunk(2), [1, 149, 0, 0, 0, 75, 0, 0, 0]);
    }

    /// Replicas of different releases must make the same chunks, so a change of these digests needs a new [`FORMAT`].
    #[test]
    fn the_upkeep_of_format_1_gives_exactly_these_chunks() {
        let mut state = State::new(Sizes::STANDARD);
        let write = |number: usize| {
            let key = format!("{:0400}", number.wrapping_mul(7919) % 30_011);
            (key, (!number.is_multiple_of(10)).then(|| "v".repeat(number % 100)))
        };
        let numbers = Vec::from_iter(0..50_000);
        for batch in numbers.chunks(1000) {
            state.apply(&batch.iter().copied().map(write).collect()).unwrap();
        }
        let snapshot = state.snapshot();
        // These are the chunks that a backup has as files, under their digests.
        let large = (0..snapshot.chunk_count()).map(|index| snapshot.chunk(index)).filter(|chunk| chunk.len() >= 32 << 10);
        let prefix = |chunk: Vec<u8>| u64::from_be_bytes(*chunk_digest(&chunk).as_bytes().first_chunk().unwrap());
        let prefixes: Vec<u64> = large.map(prefix).collect();
        let combined = prefixes.iter().fold(0, |all, prefix| all ^ prefix);
        assert_eq!((prefixes.len(), combined), (74, 0x4bcc_28ad_cd41_699a));
    }
}
