//! [`ChunkMap`], which joins the log and the index, and paces their upkeep.

pub(crate) mod erase;

use crate::frozen::{self, FrozenMap, HEADER_CHUNK, Header, segment_chunk, table_chunk};
use crate::index::Index;
use crate::log::{Extent, Log, LogHeader, Record};
use crate::slots::Slots;
use crate::{Chunk, ChunkStore, Entry, Error, Scanned, Sizes};
use pbft_invariant::{Checked, ensure_equal};
use std::sync::Arc;

/// The bytes that the cleaner examines for each byte written. At least a third of them are garbage, so the log shrinks faster than
/// writes make it grow.
const CLEANING_RATE: usize = 4;
/// The steps of compaction for each table's worth of new pointers. A step moves one table down by one run, and even the largest index
/// has fewer than half this many runs, so compaction keeps up with the writes.
const COMPACTION_RATE: usize = 16;
/// Upkeep ends the tail early once it has this many times the marks that count as dense.
const TAIL_MARKS_FACTOR: usize = 4;
/// A larger log gives no value a segment of its own, because a state may have only about four million chunks.
const MAX_SEPARATING_BYTES: u64 = 32 << 30;

/// An ordered map from keys to values. Each key also has a few bytes of metadata, which can be read without reading the value.
///
/// Every write does a share of the upkeep in proportion to its size. Writes alone therefore keep the log within one and a half times
/// the most live bytes that it ever had, plus a fixed amount. After removals, [`maintain`](Self::maintain) frees the rest.
///
/// A write that fails to read a chunk may be half done. The map then returns that error from every later call, and must be opened
/// again from an earlier state.
#[derive(Debug)]
pub struct ChunkMap {
    sizes: Sizes,
    store: Arc<dyn ChunkStore>,
    log: Log,
    index: Index,
    keys: u64,
    is_header_changed: bool,
    failure: Option<Error>,
}

impl ChunkMap {
    /// An empty map. Its only chunk counts as changed.
    pub fn new(sizes: Sizes, store: Arc<dyn ChunkStore>) -> Self {
        let (log, index) = (Log::new(LogHeader::default(), Slots::new()), Index::new(Slots::new()));
        Self { sizes, store, log, index, keys: 0, is_header_changed: true, failure: None }
    }

    /// Opens the chunks of a [`FrozenMap`]. It reads the header, the catalogues and the log's tail, but no table and no other segment.
    pub fn open(sizes: Sizes, store: Arc<dyn ChunkStore>, chunks: &[Chunk]) -> Result<Self, Error> {
        let (Header { keys, log }, segments, tables) = frozen::open(chunks)?;
        let (log, mut index) = (Log::new(log, segments), Index::new(tables));
        log.replay_tail(|record, position| index.insert(record, position))?;
        Ok(Self { sizes, store, log, index, keys, is_header_changed: false, failure: None })
    }

    /// The sizes with which the map was created or opened.
    pub const fn sizes(&self) -> &Sizes {
        &self.sizes
    }

    /// Switches to [separating](Sizes::separating) sizes. All replicas must do so between the same writes.
    #[doc(hidden)]
    pub fn start_separating(&mut self) {
        self.sizes = self.sizes.separating();
    }

    /// The store for new chunks.
    pub fn store(&self) -> &dyn ChunkStore {
        &*self.store
    }

    /// Sets the store for the chunks that are created from now on.
    pub fn set_store(&mut self, store: Arc<dyn ChunkStore>) {
        self.store = store;
    }

    /// The number of keys.
    pub fn key_count(&self) -> Result<u64, Error> {
        self.check().map(|()| self.keys)
    }

    /// Looks a key up.
    pub fn get(&self, key: &[u8]) -> Result<Option<Entry<'_>>, Error> {
        self.check()?;
        Ok(self.index.get(key)?.and_then(|pointer| Entry::new(&self.log, pointer)))
    }

    /// Announces that a key will be looked up soon, so that a disk can read the index for several keys at once.
    #[doc(hidden)]
    pub fn prefetch_index(&self, key: &[u8]) -> Result<(), Error> {
        self.check()?;
        self.index.prefetch(key)
    }

    /// The entries with keys from `start` to before `end`, in order. The iterator ends after an error.
    ///
    /// It also yields the removed keys that the index still marks. All replicas have the same marks, so a caller can limit the work of a
    /// scan by counting every item.
    pub fn scan<'a>(
        &'a self,
        start: &[u8],
        end: Option<Vec<u8>>,
    ) -> Result<impl Iterator<Item = Result<Scanned<'a>, Error>> + use<'a>, Error> {
        self.check()?;
        let pointers =
            self.index.scan(start).take_while(move |item| item.iter().zip(&end).all(|(pointer, end)| *pointer.key() < **end));
        Ok(pointers
            .map(|pointer| pointer.map(|pointer| Scanned { key_len: pointer.key().len(), entry: Entry::new(&self.log, pointer) })))
    }

    /// Sets a key's metadata and value.
    pub fn put(&mut self, key: &[u8], metadata: &[u8], value: &[u8]) -> Result<(), Error> {
        let record = Record { key, metadata, value: Some(value) };
        record.check()?;
        self.change(|map| map.write(record))
    }

    /// Removes a key. Removing an absent key changes no chunk.
    pub fn remove(&mut self, key: &[u8]) -> Result<(), Error> {
        self.change(|map| map.write(map.index.removal(key)?))
    }

    /// Whether [`maintain`](Self::maintain) has work to do.
    pub fn needs_maintenance(&self) -> bool {
        self.index.needs_compaction() || self.has_many_marks() || self.log.has_excess_garbage(self.sizes.slack_bytes)
    }

    /// Does one bounded step of upkeep. It changes the chunks, so all replicas must call it between the same writes.
    pub fn maintain(&mut self) -> Result<(), Error> {
        self.change(|map| {
            if map.index.needs_compaction() {
                map.index.compact(&map.sizes, &*map.store)
            } else if map.has_many_marks() {
                map.end_tail();
                Ok(())
            } else {
                map.clean(map.sizes.table_bytes)
            }
        })
    }

    /// Whether the tail's marks of removals would slow scans down. Compaction reaches them only in tables.
    fn has_many_marks(&self) -> bool {
        self.index.tail_marks() >= self.sizes.min_dense_marks.saturating_mul(TAIL_MARKS_FACTOR)
    }

    /// Moves the tail's keys from memory into tables.
    fn end_tail(&mut self) {
        self.is_header_changed = true;
        self.log.seal(&self.sizes, &*self.store);
        self.index.flush(&self.sizes, &*self.store);
        self.log.end_tail();
    }

    /// The current state. This copies one pointer for every 64 chunks.
    pub fn freeze(&self) -> Result<FrozenMap, Error> {
        self.check()?;
        let header = Header { keys: self.keys, log: self.log.header().clone() };
        Ok(FrozenMap { header, segments: self.log.segments().clone(), tables: self.index.tables().clone() })
    }

    /// The indices of the chunks that may have changed since the last call, in ascending order.
    pub fn changed_chunks(&mut self) -> Vec<u32> {
        let header = std::mem::take(&mut self.is_header_changed).then_some(HEADER_CHUNK);
        let slots = self.log.take_changed().map(segment_chunk).chain(self.index.take_changed().map(table_chunk));
        let mut changed: Vec<u32> = header.into_iter().chain(slots).collect();
        changed.sort_unstable();
        changed
    }

    /// Checks the map's counts against its index, for tests and the simulator. It reads every table.
    #[doc(hidden)]
    pub fn check_invariants(&self) -> Checked {
        let mut live: Vec<Extent> = Vec::new();
        for pointer in self.index.scan(&[]) {
            live.extend(pointer.map_err(|error| error.to_string())?.record());
        }
        ensure_equal("the number of keys in the map", self.keys, live.len() as u64)?;
        live.retain(|record| self.sizes.keeps_record(record.value_bytes));
        self.log.check_invariants(&live)
    }

    fn check(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Makes a change, and remembers its failure.
    fn change<T>(&mut self, change: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        self.check()?;
        change(self).inspect_err(|error| self.failure = Some(error.clone()))
    }

    fn write(&mut self, record: Record<'_>) -> Result<(), Error> {
        let replaced = self.current_record(record.key)?;
        if replaced.is_none() && record.value.is_none() {
            return Ok(());
        }
        self.keys = self.keys.saturating_add(record.value.is_some().into()).saturating_sub(replaced.is_some().into());
        self.append(record, replaced)?;
        self.clean(record.size().saturating_mul(CLEANING_RATE))
    }

    fn current_record(&self, key: &[u8]) -> Result<Option<Extent>, Error> {
        Ok(self.index.get(key)?.and_then(|pointer| pointer.record()))
    }

    /// Appends and indexes a record, and does the index's share of the upkeep.
    fn append(&mut self, record: Record<'_>, replaced: Option<Extent>) -> Result<(), Error> {
        let Self { sizes, store, log, index, .. } = self;
        self.is_header_changed = true;
        let steps_allowed = |index: &Index| index.tail_weight().saturating_mul(COMPACTION_RATE).checked_div(sizes.table_bytes);
        let steps_before = steps_allowed(index);
        let mut segment_bytes = sizes.segment_bytes;
        if record.size() >= sizes.min_lone_bytes && log.size() < MAX_SEPARATING_BYTES {
            log.seal(sizes, &**store);
            segment_bytes = 0;
        }
        let is_live = record.value.is_some_and(|value| sizes.keeps_record(value.len()));
        index.insert(record, log.append(record, is_live, segment_bytes));
        if let Some(replaced) = replaced.filter(|replaced| sizes.keeps_record(replaced.value_bytes)) {
            log.release(replaced)?;
        }
        if steps_allowed(index) > steps_before {
            index.compact(sizes, &**store)?;
        }
        if index.tail_weight() >= sizes.tail_weight {
            self.end_tail();
        } else if log.head_bytes() >= segment_bytes {
            log.seal(sizes, &**store);
        }
        Ok(())
    }

    /// While there is too much garbage, examines about `bytes` of records and copies the live ones to the head.
    fn clean(&mut self, mut bytes: usize) -> Result<(), Error> {
        while bytes > 0
            && self.log.has_excess_garbage(self.sizes.slack_bytes)
            && let Some((position, segment)) = self.log.next_to_clean()?
        {
            self.is_header_changed = true;
            let record = Record::decode(&segment, position.offset)?;
            bytes = bytes.saturating_sub(record.size());
            if !self.sizes.keeps_record(record.value.map_or(0, <[u8]>::len)) {
                continue;
            }
            if let Some(current) = self.current_record(record.key)?.filter(|current| current.position == position) {
                self.append(record, Some(current))?;
            }
        }
        Ok(())
    }
}
