//! The store's history: a log of changes by revision, with an index by key that each replica rebuilds for itself.

mod invariants;
mod previous;
mod segment;

pub(super) use previous::{ChunkEntry, Previous};
pub(super) use segment::{Record, Segment};

use super::bounds::Bounds;
use super::table::{EntryRef, MapTable};
use pbft_chunkmap::{Chunk, Error, key_prefix};
use pbft_invariant::deduct;
use previous::{Failure, Source};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of chunks that hold segments. Segment n is in slot n modulo this.
pub(super) const HISTORY_CHUNKS: u32 = 768;
/// A segment of this size takes no more records. The largest budget then needs fewer than [`HISTORY_CHUNKS`] segments.
const SEGMENT_BYTES: u64 = 384 << 10;
/// A segment is also at most this many times as large as one of the map's, so that the small chunks of a simulation fill it too.
const MAX_MAP_SEGMENTS: u64 = 12;
/// Records are dropped in bulk if there are more of them than keys in the index divided by this.
const BULK_DIVISOR: u64 = 8;

/// The history's budget in bytes under a quota.
pub(super) fn budget(quota: u64) -> u64 {
    (quota / 16).clamp(4 << 20, 256 << 20)
}

/// The extent of the history, as the state's header records it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extent {
    /// The oldest readable revision, or 0 if nothing was compacted.
    pub compacted: u64,
    /// The oldest revision whose events are kept: `compacted`, or the one after it.
    pub oldest_event: u64,
    /// The number of the first segment.
    pub first_segment: u64,
}

/// The part of the history that is replicated state. A clone shares each segment until it changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub extent: Extent,
    /// No segment is empty.
    segments: VecDeque<Arc<Segment>>,
}

impl Log {
    /// The chunk in a slot; empty if the slot is unused.
    pub fn chunk(&self, slot: u32) -> Vec<u8> {
        self.segment(slot).map(Segment::encode).unwrap_or_default()
    }

    /// The chunk in a slot, if it is stored.
    pub fn stored_chunk(&self, slot: u32) -> Option<Chunk> {
        Some(self.segment(slot)?.source.as_ref()?.chunk.clone())
    }

    fn segment(&self, slot: u32) -> Option<&Segment> {
        let index = slot.saturating_add(HISTORY_CHUNKS).saturating_sub(self.slot(0)) % HISTORY_CHUNKS;
        self.segments.get(index as usize).map(Arc::as_ref)
    }

    fn newest(&mut self) -> Option<&mut Segment> {
        self.segments.back_mut().map(Arc::make_mut)
    }

    fn slot(&self, index: usize) -> u32 {
        let number = self.extent.first_segment.saturating_add(index as u64);
        u32::try_from(number.checked_rem(HISTORY_CHUNKS.into()).unwrap_or(0)).unwrap_or(0)
    }

    fn record(&self, position: u64) -> Option<&Record> {
        let segment = self.segments.get(self.segments.partition_point(|segment| segment.end() <= position))?;
        segment.records.get(usize::try_from(position.checked_sub(segment.first)?).ok()?)
    }

    /// The position of the first record at or above `revision`, or the end.
    fn position_of(&self, revision: u64) -> u64 {
        let is_below = |record: &Record| record.revision < revision;
        let index = self.segments.partition_point(|segment| segment.records.back().is_some_and(is_below));
        let position = |segment: &Arc<Segment>| segment.first.saturating_add(segment.records.partition_point(is_below) as u64);
        self.segments.get(index).map_or_else(|| self.end(), position)
    }

    /// Builds the index. One sort is much quicker than a search for each record.
    fn index(&self) -> BTreeMap<IndexKey, Versions> {
        let records = self.segments.iter().flat_map(|segment| segment.records.iter().zip(segment.first..));
        let mut sorted: Vec<(u128, &Record, u64)> =
            records.map(|(record, position)| (key_prefix(&record.key), record, position)).collect();
        sorted.sort_by_key(|&(prefix, record, _)| (prefix, &record.key));
        let by_key = sorted.chunk_by(|(_, one, _), (_, other, _)| one.key == other.key).filter_map(|group| {
            let (prefix, first, _) = group.first()?;
            Some(((*prefix, first.key.clone()), group.iter().map(|(_, record, position)| (record.revision, *position)).collect()))
        });
        by_key.collect()
    }

    fn end(&self) -> u64 {
        self.segments.back().map_or(0, |segment| segment.end())
    }
}

/// The revision and position of each of a key's records, oldest first.
type Versions = VecDeque<(u64, u64)>;

/// A key after its prefix, which makes the index quicker to search.
type IndexKey = (u128, Arc<[u8]>);

fn index_key(key: impl Into<Arc<[u8]>>) -> IndexKey {
    let key = key.into();
    (key_prefix(&key), key)
}

/// The log with its index.
#[derive(Debug, Default)]
pub(super) struct History {
    log: Log,
    index: BTreeMap<IndexKey, Versions>,
    bytes: u64,
    /// The slots that changed since the last call of `changed_slots`.
    changed: BTreeSet<u32>,
    failure: Failure,
}

impl History {
    /// Rebuilds a history from the chunks of its slots. If `keeps_chunks`, the large values of full segments stay in them.
    pub fn restore(extent: Extent, mut chunks: Vec<Chunk>, keeps_chunks: bool) -> Result<Self, String> {
        let mut history = Self { log: Log { extent, segments: VecDeque::new() }, ..Self::default() };
        let first = (history.log.slot(0) as usize).min(chunks.len());
        chunks.rotate_left(first);
        for chunk in chunks {
            let bytes = chunk.read_all().map_err(|error| error.to_string())?;
            if bytes.is_empty() {
                break;
            }
            let source = keeps_chunks.then(|| Source { chunk, failure: history.failure.clone() });
            let records = Segment::decode_records(&bytes, source.as_ref()).ok_or("a history segment is malformed")?;
            history.start_segment();
            records.into_iter().for_each(|record| history.append(record));
            history.log.newest().into_iter().for_each(|segment| segment.source.clone_from(&source));
        }
        history.log.newest().into_iter().for_each(Segment::unseal);
        history.index = history.log.index();
        history.changed.clear();
        history.failure().map_or(Ok(()), |error| Err(error.to_string())).map(|()| history)
    }

    /// The first failure to read a stored chunk.
    pub fn failure(&self) -> Option<&Error> {
        self.failure.get()
    }

    pub const fn log(&self) -> &Log {
        &self.log
    }

    pub const fn extent(&self) -> Extent {
        self.log.extent
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn changed_slots(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.changed)
    }

    /// Adds a record. A segment that is full goes to the store of `map`, if there is one.
    pub fn push(&mut self, record: Record, map: Option<&MapTable>) {
        let map_limit = map.map_or(u64::MAX, |map| MAX_MAP_SEGMENTS.saturating_mul(map.segment_bytes() as u64));
        if self.log.segments.back().is_none_or(|segment| segment.bytes >= SEGMENT_BYTES.min(map_limit)) {
            if let Some((store, full)) = map.and_then(|map| Some((map.store(), self.log.newest()?))) {
                full.seal(Source { chunk: store.store(full.encode().into()), failure: self.failure.clone() });
            }
            self.start_segment();
        }
        // Most keys have one record, and a list would otherwise start with space for four.
        let versions = self.index.entry(index_key(record.key.clone())).or_insert_with(|| Versions::with_capacity(1));
        versions.push_back((record.revision, self.log.end()));
        self.append(record);
    }

    fn start_segment(&mut self) {
        self.log.segments.push_back(Arc::new(Segment { first: self.log.end(), ..Segment::default() }));
    }

    /// Adds a record to the log, but not to the index.
    fn append(&mut self, record: Record) {
        self.changed.insert(self.log.slot(self.log.segments.len().saturating_sub(1)));
        let Some(segment) = self.log.newest() else { return };
        self.bytes = self.bytes.saturating_add(record.size());
        segment.bytes = segment.bytes.saturating_add(record.size());
        segment.records.push_back(record);
    }

    /// The records from the `index`-th of `revision` on.
    pub fn records_from(&self, revision: u64, index: u64) -> impl Iterator<Item = &Record> {
        (self.log.position_of(revision).saturating_add(index)..self.log.end()).map_while(|position| self.log.record(position))
    }

    /// The number of records below `revision`.
    pub fn count_below(&self, revision: u64) -> u64 {
        self.log.position_of(revision).saturating_sub(self.log.segments.front().map_or(0, |segment| segment.first))
    }

    /// The key's entry at `revision`, if it has changed since. The inner `None` means that the key was absent.
    pub fn overwritten(&self, key: &[u8], revision: u64) -> Option<Option<EntryRef<'_>>> {
        self.first_after(self.index.get(&index_key(key))?, revision)
    }

    /// [`overwritten`](Self::overwritten) for each key of a range that has records.
    pub fn range<'a>(
        &'a self,
        bounds: &Bounds<'_>,
        revision: u64,
    ) -> impl Iterator<Item = (&'a [u8], Option<Option<EntryRef<'a>>>)> + use<'a> {
        self.keys_in(bounds).map(move |((_, key), versions)| (&**key, self.first_after(versions, revision)))
    }

    /// The key that follows the first `n` keys of a range that have records.
    pub fn nth_key(&self, bounds: &Bounds<'_>, n: usize) -> Option<&[u8]> {
        self.keys_in(bounds).nth(n).map(|((_, key), _)| &**key)
    }

    /// The first revision, from `revision` on, that may change a range. It is exact if at most `max_keys` of its keys have records.
    pub fn first_possible_change(&self, bounds: &Bounds<'_>, revision: u64, max_keys: usize) -> u64 {
        if self.nth_key(bounds, max_keys).is_some() {
            return revision;
        }
        let next =
            self.keys_in(bounds).filter_map(|(_, versions)| versions.get(versions.partition_point(|(at, _)| *at < revision)));
        next.map(|(changed, _)| *changed).min().unwrap_or(u64::MAX)
    }

    fn keys_in<'a>(&'a self, bounds: &Bounds<'_>) -> impl Iterator<Item = (&'a IndexKey, &'a Versions)> + use<'a> {
        let (start, end) = bounds.as_range();
        self.index.range((start.map(index_key), end.map(index_key)))
    }

    /// A key's last record up to `revision`, and its first one after that.
    pub fn records_around(&self, key: &[u8], revision: u64) -> [Option<&Record>; 2] {
        let Some(versions) = self.index.get(&index_key(key)) else { return [None; 2] };
        let next = versions.partition_point(|(changed, _)| *changed <= revision);
        [next.checked_sub(1), Some(next)].map(|index| self.log.record(versions.get(index?)?.1))
    }

    fn first_after(&self, versions: &Versions, revision: u64) -> Option<Option<EntryRef<'_>>> {
        let (_, position) = versions.get(versions.partition_point(|(changed, _)| *changed <= revision))?;
        Some(self.log.record(*position)?.previous.as_ref().map(Previous::as_entry))
    }

    /// Makes `revision` the oldest readable one. Its events stay, without the entries that they replaced.
    pub fn compact(&mut self, revision: u64) {
        self.drop_below(revision);
        self.log.extent.compacted = revision;
        for index in 0..self.log.segments.len() {
            let slot = self.log.slot(index);
            let is_affected = |segment: &&mut Arc<Segment>| segment.records.front().is_some_and(|first| first.revision == revision);
            let Some(segment) = self.log.segments.get_mut(index).filter(is_affected).map(Arc::make_mut) else { break };
            let records = segment.records.iter_mut().take_while(|record| record.revision == revision);
            let freed: u64 = records.filter_map(|record| record.previous.take()).map(|entry| entry.encoded_len() as u64).sum();
            segment.unseal();
            deduct(&mut segment.bytes, freed);
            deduct(&mut self.bytes, freed);
            self.changed.insert(slot);
        }
    }

    /// Makes `revision` the oldest readable one, and discards its events too.
    pub fn discard_through(&mut self, revision: u64) {
        self.drop_below(revision.saturating_add(1));
        self.log.extent.compacted = revision;
    }

    /// Discards the oldest revisions until the history fits. The `current` one first gives up only the entries that it replaced, so
    /// that a large deletion does not end the watches of all other keys.
    pub fn shrink(&mut self, budget: u64, current: u64) {
        while !fits(self.bytes, self.log.segments.len(), budget) {
            let Some(oldest) = self.records_from(0, 0).next().map(|record| record.revision) else { return };
            if oldest == current && self.log.extent.compacted < current {
                self.compact(current);
            } else {
                self.discard_through(self.last_excess_revision(oldest, budget, current));
            }
        }
    }

    /// The revision through which to discard so that the rest fits: at least `oldest`, and otherwise below `current`.
    fn last_excess_revision(&self, oldest: u64, budget: u64, current: u64) -> u64 {
        let (mut last, mut bytes) = (oldest, self.bytes);
        for (segment, segments_left) in self.log.segments.iter().zip((1..=self.log.segments.len()).rev()) {
            for record in &segment.records {
                if record.revision > last && (record.revision == current || fits(bytes, segments_left, budget)) {
                    return last;
                }
                (last, bytes) = (record.revision, bytes.saturating_sub(record.size()));
            }
        }
        last
    }

    fn drop_below(&mut self, revision: u64) {
        self.log.extent.oldest_event = self.log.extent.oldest_event.max(revision);
        // One pass over the index compares no keys, so it is quicker than a search for each of many records.
        let is_bulk = self.count_below(revision).saturating_mul(BULK_DIVISOR) > self.index.len() as u64;
        if is_bulk {
            self.index.retain(|_, versions| {
                versions.drain(..versions.partition_point(|(changed, _)| *changed < revision));
                !versions.is_empty()
            });
        }
        while let Some(record) = self.pop_below(revision) {
            if !is_bulk
                && let Entry::Occupied(mut versions) = self.index.entry(index_key(record.key))
                && versions.get_mut().pop_front().is_some()
                && versions.get().is_empty()
            {
                versions.remove();
            }
        }
    }

    /// Takes the oldest record from the log, but not from the index, if it is below `revision`.
    fn pop_below(&mut self, revision: u64) -> Option<Record> {
        let slot = self.log.slot(0);
        let is_below = |segment: &&mut Arc<Segment>| segment.records.front().is_some_and(|first| first.revision < revision);
        let segment = self.log.segments.front_mut().filter(is_below).map(Arc::make_mut)?;
        // A segment that is dropped whole need not be read.
        if segment.records.back().is_some_and(|last| last.revision >= revision) {
            segment.unseal();
        }
        let record = segment.records.pop_front()?;
        segment.first = segment.first.saturating_add(1);
        deduct(&mut segment.bytes, record.size());
        deduct(&mut self.bytes, record.size());
        self.changed.insert(slot);
        if segment.records.is_empty() {
            self.log.segments.pop_front();
            self.log.extent.first_segment = self.log.extent.first_segment.saturating_add(1);
        }
        Some(record)
    }
}

/// Whether a history of this size is within its budget and its chunks.
const fn fits(bytes: u64, segments: usize, budget: u64) -> bool {
    bytes <= budget && segments <= HISTORY_CHUNKS as usize
}
