//! The entries of version 3, in a map whose chunks can be on disk.
//!
//! | the map's key | its metadata | its value |
//! |---|---|---|
//! | 0, a key | the entry's revisions, version and lease, the writer's account, and the stamp's length | the entry's value and its stamp |
//! | 1, a lease | the number of the lease's keys, and their total length | |
//! | 1, a lease, a key | | |
//! | 2, the key of a row of the register | an account | the row's value |
//! | 3, the key of a row of a program's executor | a short value | a longer one |
//!
//! A program's store keeps a short value and its stamp in the metadata instead, before the stamp's length, so that a lookup reads it.
//! Other stores do not, because a purge (R39) erases values only from the log.
//!
//! A failed read is recorded in the table, and the caller continues as if nothing was found. The store must therefore check
//! [`MapTable::failure`] before it gives out a result.

use crate::kv::access::{AccountId, DEFAULT_ID, EncodedStamp};
use crate::kv::bounds::Bounds;
use crate::kv::entries::{METADATA_BYTES, StoredEntry};
use crate::kv::lease_size::LeaseSize;
use crate::kv::work::{Task, Work};
use crate::kv::{KeyRange, LeaseId};
use pbft_chunkmap::{Bytes, Chunk, ChunkMap, ChunkStore, Entry, Erasure, Error, FrozenMap, Scanned, Sizes};
use pbft_invariant::{Checked, deduct};
use pbft_message::codec;
use std::iter::from_fn;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

const ENTRY_PREFIX: u8 = 0;
const LEASE_PREFIX: u8 = 1;
const REGISTER_PREFIX: u8 = 2;
const EXECUTOR_PREFIX: u8 = 3;
/// Enough space for most keys.
const USUAL_KEY_BYTES: usize = 128;
/// The longest value and stamp in the index. Compaction rewrites the index many times, which for more bytes costs more than a read.
const MAX_SHORT_RECORD_BYTES: usize = 112;

/// The sizes of a map's chunks, and the place where they are kept.
#[derive(Clone, Debug)]
pub(in crate::kv) struct Storage {
    pub sizes: Sizes,
    pub chunks: Arc<dyn ChunkStore>,
    /// Whether the store holds a program's state.
    pub is_programs: bool,
}

#[derive(Debug)]
pub(in crate::kv) struct MapTable {
    map: ChunkMap,
    is_programs: bool,
    /// The number of entries. The map has further keys for the leases and the register.
    entries: u64,
    /// A lease that is losing its keys, and its size. That is written once at the end, instead of for each key.
    ending: Option<(LeaseId, LeaseSize)>,
    failure: OnceLock<Error>,
}

/// An entry whose value has not been read.
#[derive(Clone, Debug)]
pub(in crate::kv) struct MapEntry<'a> {
    table: &'a MapTable,
    entry: Entry<'a>,
}

/// A row of the register whose value has not been read.
pub(in crate::kv) struct RegisterRow<'a> {
    table: &'a MapTable,
    entry: Entry<'a>,
}

impl RegisterRow<'_> {
    pub fn key(&self) -> &[u8] {
        self.entry.key().get(1..).unwrap_or_default()
    }

    /// The account whose quota it counts against.
    pub fn account(&self) -> AccountId {
        self.entry.metadata().first().copied().unwrap_or(DEFAULT_ID)
    }

    pub fn value_len(&self) -> usize {
        self.entry.value_len()
    }

    pub fn value(&self) -> Bytes {
        // The log of a program's store keeps no record for an empty value.
        if self.value_len() == 0 { Bytes::new() } else { self.table.checked(self.entry.value()).unwrap_or_default() }
    }
}

/// A chunk that holds only one entry, and the places of the entry's parts in it.
pub(in crate::kv) struct OwnChunk {
    pub chunk: Chunk,
    pub value: Range<usize>,
    pub stamp: Range<usize>,
}

impl MapEntry<'_> {
    pub fn own_chunk(&self) -> Option<OwnChunk> {
        if !self.short_record().is_empty() {
            return None;
        }
        let (chunk, start) = self.entry.own_chunk()?;
        let value_end = start.saturating_add(self.value_len());
        Some(OwnChunk {
            chunk: chunk.clone(),
            value: start..value_end,
            stamp: value_end..start.saturating_add(self.entry.value_len()),
        })
    }

    pub fn key(&self) -> &[u8] {
        self.entry.key().get(1..).unwrap_or_default()
    }

    pub fn encoded_metadata(&self) -> &[u8] {
        self.entry.metadata().get(..METADATA_BYTES).unwrap_or_default()
    }

    /// The account of its writer.
    pub fn account(&self) -> AccountId {
        self.entry.metadata().get(METADATA_BYTES).copied().unwrap_or(DEFAULT_ID)
    }

    pub fn value_len(&self) -> usize {
        let writer_len = self.entry.metadata().last_chunk().map_or(0, |bytes| u16::from_le_bytes(*bytes));
        self.entry.value_len().saturating_add(self.short_record().len()).saturating_sub(writer_len.into())
    }

    /// The value and the stamp if they are in the metadata, and otherwise nothing.
    fn short_record(&self) -> &[u8] {
        let Some([_account, record @ .., _, _]) = self.entry.metadata().get(METADATA_BYTES..) else { return &[] };
        record
    }

    pub fn prefetch(&self) {
        if self.entry.value_len() > 0 {
            self.entry.prefetch();
        }
    }

    /// Reads the value and the encoded stamp.
    pub fn read(&self) -> (Bytes, Bytes) {
        let mut record = match self.entry.value_len() {
            0 => Bytes::copy_from_slice(self.short_record()),
            _ => self.table.checked(self.entry.value()).unwrap_or_default(),
        };
        (record.split_to(self.value_len().min(record.len())), record)
    }

    pub fn value(&self) -> Bytes {
        self.read().0
    }
}

impl MapTable {
    pub fn new(storage: &Storage) -> Self {
        Self::of(ChunkMap::new(storage.sizes, storage.chunks.clone()), storage, 0)
    }

    /// Opens the chunks of a frozen table that has this many entries.
    pub fn open(storage: &Storage, chunks: &[Chunk], entries: u64) -> Result<Self, Error> {
        Ok(Self::of(ChunkMap::open(storage.sizes, storage.chunks.clone(), chunks)?, storage, entries))
    }

    const fn of(map: ChunkMap, storage: &Storage, entries: u64) -> Self {
        Self { map, is_programs: storage.is_programs, entries, ending: None, failure: OnceLock::new() }
    }

    /// The place where new chunks are kept.
    pub fn store(&self) -> &dyn ChunkStore {
        self.map.store()
    }

    pub fn set_store(&mut self, store: Arc<dyn ChunkStore>) {
        self.map.set_store(store);
    }

    pub fn start_separating(&mut self) {
        self.map.start_separating();
    }

    /// The first failed read.
    pub fn failure(&self) -> Option<&Error> {
        self.failure.get()
    }

    pub const fn len(&self) -> u64 {
        self.entries
    }

    pub fn get(&self, key: &[u8]) -> Option<MapEntry<'_>> {
        // Most keys fit on the stack, which saves every lookup an allocation.
        let mut buffer = [ENTRY_PREFIX; USUAL_KEY_BYTES];
        let found = match buffer.get_mut(..=key.len()) {
            Some(prefixed) => {
                prefixed.get_mut(1..)?.copy_from_slice(key);
                self.map.get(prefixed)
            }
            None => self.map.get(&entry_key(key)),
        };
        Some(MapEntry { table: self, entry: self.checked(found)?? })
    }

    pub fn prefetch_index(&self, key: &[u8]) {
        self.checked(self.map.prefetch_index(&entry_key(key)));
    }

    pub fn range<'a>(&'a self, bounds: &Bounds<'_>, work: &'a Work) -> impl Iterator<Item = MapEntry<'a>> + use<'a> {
        let bounds = bounds.visible(self.is_programs);
        let (start, end) = bounds.half_open();
        let end = end.map_or_else(|| vec![LEASE_PREFIX], |end| entry_key(&end));
        self.scan(&entry_key(start), Some(end), work).map(|entry| MapEntry { table: self, entry })
    }

    pub fn lease_size(&self, lease: LeaseId) -> LeaseSize {
        let decode = |entry: Entry<'_>| codec::decode(entry.metadata()).or(Err(Error::Malformed("a lease's size does not decode")));
        let size = self.map.get(&lease_key(lease, &[])).and_then(|entry| entry.map(decode).transpose());
        self.checked(size).flatten().map(|(keys, key_bytes)| LeaseSize { keys, key_bytes }).unwrap_or_default()
    }

    /// A lease's keys in ascending order.
    pub fn lease_keys<'a>(&'a self, lease: LeaseId, work: &'a Work) -> impl Iterator<Item = Arc<[u8]>> {
        let prefix_bytes = lease_key(lease, &[]).len();
        // No key is empty, so this starts after the lease's size.
        let keys = self.scan(&lease_key(lease, &[0]), None, work).take(self.lease_size(lease).keys);
        keys.map(move |entry| entry.key().get(prefix_bytes..).unwrap_or_default().into())
    }

    /// The first of a lease's keys from `start` on, which must not be empty.
    pub fn next_lease_key(&self, lease: LeaseId, start: &[u8], work: &Work) -> Option<Arc<[u8]>> {
        let end = lease.checked_add(1).map(|next| lease_key(next, &[]));
        let first = self.scan(&lease_key(lease, start), end, work).next()?;
        first.key().strip_prefix(&*lease_key(lease, &[])).map(Arc::from)
    }

    /// Puts or removes a key. `old_lease` is that of the key's entry in this table, or `None` if it has none.
    pub fn set(&mut self, key: &[u8], entry: Option<&StoredEntry>, old_lease: Option<LeaseId>, stamp: &EncodedStamp) {
        let written = match entry {
            Some(entry) => self.put(entry, stamp),
            None => self.map.remove(&entry_key(key)),
        };
        let (from, to) = (old_lease.unwrap_or(0), entry.map_or(0, |entry| entry.metadata().lease));
        let moved = written.and_then(|()| self.move_key(key, from, to));
        self.checked(moved);
        self.entries = self.entries.saturating_add(entry.is_some().into());
        deduct(&mut self.entries, old_lease.is_some().into());
    }

    pub fn register_row(&self, key: &[u8]) -> Option<RegisterRow<'_>> {
        let entry = self.checked(self.map.get(&register_key(key)))??;
        Some(RegisterRow { table: self, entry })
    }

    /// The rows of the register from `start` to before `end`.
    pub fn register_rows<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
        work: &'a Work,
    ) -> impl Iterator<Item = RegisterRow<'a>> + use<'a> {
        let end = end.map_or_else(|| vec![EXECUTOR_PREFIX], register_key);
        self.scan(&register_key(start), Some(end), work).map(|entry| RegisterRow { table: self, entry })
    }

    pub fn put_register_row(&mut self, key: &[u8], account: AccountId, value: &[u8]) {
        let written = self.map.put(&register_key(key), &[account], value);
        self.checked(written);
    }

    pub fn executor_row(&self, key: &[u8]) -> Option<Vec<u8>> {
        Some(self.executor_value(&self.checked(self.map.get(&executor_key(key)))??))
    }

    /// The keys and values of the executor's rows from `start` to before `end`.
    pub fn executor_rows<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
        work: &'a Work,
    ) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'a> {
        let entries = self.scan(&executor_key(start), Some(executor_key(end)), work);
        entries.map(|entry| (entry.key().get(1..).unwrap_or_default().to_vec(), self.executor_value(&entry)))
    }

    fn executor_value(&self, entry: &Entry<'_>) -> Vec<u8> {
        if entry.value_len() == 0 { entry.metadata().to_vec() } else { self.checked(entry.value()).unwrap_or_default().to_vec() }
    }

    pub fn set_executor_row(&mut self, key: &[u8], value: Option<&[u8]>) {
        let written = match value {
            Some(value) if value.len() <= MAX_SHORT_RECORD_BYTES => self.map.put(&executor_key(key), value, &[]),
            Some(value) => self.map.put(&executor_key(key), &[], value),
            None => self.map.remove(&executor_key(key)),
        };
        self.checked(written);
    }

    /// Defers the changes to a lease's size until [`finish_ending`](Self::finish_ending).
    pub fn begin_ending(&mut self, lease: LeaseId) {
        self.ending = Some((lease, self.lease_size(lease))).filter(|(_, size)| size.keys > 1);
    }

    pub fn finish_ending(&mut self) {
        if let Some((lease, left)) = self.ending.take() {
            let written = self.resize_lease(lease, |size| *size = left);
            self.checked(written);
        }
    }

    /// The size of a segment of the map's log. One step of a migration moves that many bytes of entries.
    pub const fn segment_bytes(&self) -> usize {
        self.map.sizes().segment_bytes()
    }

    pub fn needs_maintenance(&self) -> bool {
        self.map.needs_maintenance()
    }

    pub fn maintain(&mut self) {
        let maintained = self.map.maintain();
        self.checked(maintained);
    }

    /// Erases the replaced values of some keys from the next segment of the map's log. Returns the slot from which to continue, or `None`
    /// after the last segment.
    pub fn erase_garbage(&mut self, first_slot: u32, keys: &KeyRange, work: &Work) -> Option<u32> {
        let is_selected = |key: &[u8]| key.strip_prefix(&[ENTRY_PREFIX]).is_some_and(|key| keys.contains(key));
        let erasure = self.map.erase_garbage(first_slot, is_selected);
        let Erasure { next_slot, read_bytes, lookups, written_bytes } = self.checked(erasure)??;
        work.afford(Task::Load(read_bytes));
        work.afford(Task::FindEach(lookups));
        work.afford(Task::Rewrite(written_bytes));
        Some(next_slot)
    }

    /// The present state, or `None` after a failure.
    pub fn freeze(&self) -> Option<FrozenMap> {
        self.checked(self.map.freeze())
    }

    pub fn changed_chunks(&mut self) -> Vec<u32> {
        self.map.changed_chunks()
    }

    pub fn check_invariants(&self) -> Checked {
        self.map.check_invariants()
    }

    fn put(&mut self, entry: &StoredEntry, stamp: &EncodedStamp) -> Result<(), Error> {
        let record = [entry.value(), &stamp.bytes].concat();
        let [low, high, ..] = stamp.bytes.len().to_le_bytes();
        let is_short = self.is_programs && record.len() <= MAX_SHORT_RECORD_BYTES;
        let (in_index, in_log) = record.split_at(if is_short { record.len() } else { 0 });
        let metadata = [entry.encoded_metadata(), &[stamp.account], in_index, &[low, high]].concat();
        self.map.put(&entry_key(entry.key()), &metadata, in_log)
    }

    /// Moves a key from one lease to another; 0 stands for none.
    fn move_key(&mut self, key: &[u8], from: LeaseId, to: LeaseId) -> Result<(), Error> {
        if from != to && from != 0 {
            self.map.remove(&lease_key(from, key))?;
            self.resize_lease(from, |size| size.remove(key))?;
        }
        if from != to && to != 0 {
            self.map.put(&lease_key(to, key), &[], &[])?;
            self.resize_lease(to, |size| size.add(key))?;
        }
        Ok(())
    }

    fn resize_lease(&mut self, lease: LeaseId, change: impl FnOnce(&mut LeaseSize)) -> Result<(), Error> {
        if let Some((_, size)) = self.ending.as_mut().filter(|(ending, _)| *ending == lease) {
            change(size);
            return Ok(());
        }
        let (key, mut size) = (lease_key(lease, &[]), self.lease_size(lease));
        // After a failed read the size is not the true one.
        if let Some(error) = self.failure() {
            return Err(error.clone());
        }
        change(&mut size);
        if size.keys == 0 { self.map.remove(&key) } else { self.map.put(&key, &codec::encode(&(size.keys, size.key_bytes)), &[]) }
    }

    /// Scans the map, and charges `work` for the length of each key, and for each removed key that the index still marks.
    fn scan<'a>(&'a self, start: &[u8], end: Option<Vec<u8>>, work: &'a Work) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let mut items = self.checked(self.map.scan(start, end));
        let next = move || loop {
            let Scanned { key_len, entry } = self.checked(items.as_mut()?.next()?)?;
            if !work.afford(Task::ReadKey(key_len)) {
                return None;
            }
            if entry.is_some() || !work.afford(Task::Step) {
                return entry;
            }
        };
        from_fn(next).fuse()
    }

    /// Records a failure.
    fn checked<T>(&self, result: Result<T, Error>) -> Option<T> {
        result.map_err(|error| self.failure.set(error)).ok()
    }
}

fn entry_key(key: &[u8]) -> Vec<u8> {
    [&[ENTRY_PREFIX], key].concat()
}

fn register_key(key: &[u8]) -> Vec<u8> {
    [&[REGISTER_PREFIX], key].concat()
}

fn executor_key(key: &[u8]) -> Vec<u8> {
    [&[EXECUTOR_PREFIX], key].concat()
}

fn lease_key(lease: LeaseId, key: &[u8]) -> Vec<u8> {
    [&[LEASE_PREFIX][..], &lease.to_be_bytes(), key].concat()
}
