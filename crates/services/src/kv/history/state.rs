//! [`History`], its lookups, and the ways in which it grows.

use super::discards::Discards;
use super::dropped::DroppedKeys;
use super::format::Format;
use super::index::Index;
use super::previous::{ChunkEntry, Failure, MIN_STORED_VALUE_BYTES, Previous, Source};
use super::purged::PurgedRanges;
use super::queue::{Queue, queue_at};
use super::record::{Record, Size};
use super::segment::Segment;
use super::slots::Slots;
use super::versions::Versions;
use super::zones::{Floor, Zones};
use crate::kv::access::AccountId;
use crate::kv::bounds::Bounds;
use crate::kv::program::is_note;
use crate::kv::table::{EntryRef, MapTable};
use crate::kv::{Cursor, KeyRange};
use itertools::Itertools;
use pbft_chunkmap::{Bytes, Error};
use std::collections::VecDeque;
use std::sync::Arc;

/// A segment of this size takes no more records. The largest budget then needs fewer segments than the ring has slots.
const SEGMENT_BYTES: u64 = 384 << 10;
/// A segment is also at most this many times as large as one of the map's, so that the small chunks of a simulation fill it too.
const MAX_MAP_SEGMENTS: u64 = 12;
/// With zones, a segment is full at this share of its queue, or of the full size. Every checkpoint hashes the open segments of all
/// busy zones, and a queue loses a whole segment at a time.
const MIN_SEGMENTS: u64 = 16;

#[derive(Debug)]
pub(in crate::kv) struct History {
    pub(super) zones: Zones,
    /// The queue of each zone, and those of zones that have since been split.
    pub(super) queues: Vec<Queue>,
    pub(super) slots: Slots,
    pub(super) index: Index,
    pub(super) size: Size,
    pub(super) failure: Failure,
    pub(super) dropped: DroppedKeys,
    pub discards: Discards,
    pub purged: PurgedRanges,
    /// Whether it is that of a program's store, which has reserved keys.
    pub is_programs: bool,
}

/// A change of a key, whose record may have been dropped.
pub(in crate::kv) struct KnownChange<'a> {
    pub at: Cursor,
    pub key: &'a [u8],
    pub record: Option<&'a Record>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            zones: Zones::single(Floor::default()),
            queues: vec![Queue::new(0)],
            slots: Slots::ring(0),
            index: Index::default(),
            size: Size::default(),
            failure: Failure::default(),
            dropped: DroppedKeys::default(),
            discards: Discards::default(),
            purged: PurgedRanges::default(),
            is_programs: false,
        }
    }
}

impl History {
    /// The first failure to read a stored chunk.
    pub fn failure(&self) -> Option<&Error> {
        self.failure.get()
    }

    /// Whether the records of a key are notes. They are not in the index, so no read of a key or a range finds them.
    pub fn is_note(&self, key: &[u8]) -> bool {
        self.is_programs && is_note(key)
    }

    /// The index that belongs to the records.
    pub(super) fn build_index(&self) -> Index {
        Index::of(self.queues.iter().flat_map(Queue::iter).filter(|(record, _)| !self.is_note(&record.key)))
    }

    /// The notes of a revision that is still in the history, in order.
    pub fn notes(&self, revision: u64) -> impl Iterator<Item = EntryRef<'_>> {
        let records = self.records_from(Cursor::start_of(revision)).take_while(move |record| record.at.revision == revision);
        let notes = records.filter(|record| self.is_note(&record.key));
        notes.filter_map(|record| record.previous.as_ref().map(Previous::as_entry))
    }

    pub const fn zones(&self) -> &Zones {
        &self.zones
    }

    /// The start of the readable history of a range, which its zones and the purges of its keys decide.
    pub fn floor_of(&self, keys: &KeyRange) -> Floor {
        self.zones.floor_of(keys).max(self.purged.floor_of(keys))
    }

    pub fn floor_of_key(&self, key: &[u8]) -> Floor {
        self.zones.floor_of_key(key).max(self.purged.floor_of_key(key))
    }

    /// The floor above which everything is readable.
    pub fn highest_floor(&self) -> Floor {
        self.zones.highest_floor().max(self.purged.highest_floor())
    }

    pub const fn size(&self) -> Size {
        self.size
    }

    pub(super) const fn has_zones(&self) -> bool {
        self.slots.first_in_ring().is_none()
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.queues.iter().flat_map(|queue| &queue.segments)
    }

    /// Switches to the rules of store version 4, with this many slots.
    pub fn allow_zones(&mut self, slots: u32) {
        let used = self.segments().map(|segment| segment.slot).collect();
        self.slots.make_pool(slots, &used);
    }

    /// Starts a zone at `key`, if the limits allow another.
    pub fn cut(&mut self, key: &[u8]) {
        if !self.has_zones() || self.zones.has_cut(key) || !self.zones.has_room_for(key) {
            return;
        }
        // If either part kept the queue, its writers could push out the other part's earlier records.
        if self.queues.get(self.zones.queue_of(key)).is_some_and(|queue| queue.oldest().is_some()) {
            let queue = self.add_queue();
            self.zones.set_queue(key, queue);
        }
        let queue = self.add_queue();
        self.zones.insert(key, queue);
    }

    fn add_queue(&mut self) -> usize {
        let number = self.queues.len();
        self.queues.push(Queue::new(number));
        number
    }

    /// Prepares a current entry for the record that replaces it, and returns it with its encoded stamp. A value that has a chunk to
    /// itself is not copied: the history takes that chunk over.
    pub fn keep(&mut self, entry: &EntryRef<'_>) -> (Previous, Bytes) {
        let may_take_over = self.has_zones() && entry.value_len() >= MIN_STORED_VALUE_BYTES;
        let Some(own) = may_take_over.then(|| entry.own_chunk()).flatten() else {
            let (entry, stamp) = entry.load_with_stamp();
            return (Previous::InMemory(entry), stamp);
        };
        let slot = self.slots.take();
        self.slots.values.insert(slot, own.chunk.clone());
        let source = Source { chunk: own.chunk, failure: self.failure.clone() };
        let stamp = source.read(own.stamp);
        let entry = ChunkEntry { without_value: entry.load_metadata(), source, value: own.value, own_slot: Some(slot) };
        (Previous::InChunk(Arc::new(entry)), stamp)
    }

    /// Adds the record of an account's change. A segment that is full goes to the store of `map`, if there is one.
    pub fn push(&mut self, record: Record, account: AccountId, map: Option<&MapTable>) {
        let format = if self.has_zones() { Format::ValuesLast } else { Format::Interleaved };
        let is_note = self.is_note(&record.key);
        let Some(queue) = self.queues.get_mut(self.zones.queue_of(&record.key)) else { return };
        let size = record.size();
        self.size = self.size.plus(size);
        if !is_note {
            self.index.insert(&record, queue.end);
        }
        self.discards.count_record(account, size.total, self.size.total);

        let limit = segment_limit(queue, format, map);
        if queue.segments.back().is_some_and(|open| open.format == format && open.size.copied() < limit) {
            return queue.append(record, &mut self.slots);
        }
        if let Some((map, full)) = map.zip(queue.open_segment()) {
            full.seal(map.store(), &self.failure);
        }
        // A segment is usually a little longer than the one before it. Growing in steps would copy its records again and again.
        let last_length = queue.segments.back().map_or(0, |last| last.records.len());
        let mut records = VecDeque::with_capacity(last_length.saturating_add(last_length / 8));
        records.push_back(record);
        queue.add_segment(self.slots.take(), format, records);
    }

    /// The records from `cursor` on. Those of a zone below its floor may be missing.
    pub fn records_from(&self, cursor: Cursor) -> impl Iterator<Item = &Record> {
        let reaching = self.queues.iter().filter(move |queue| queue.newest().is_some_and(|newest| newest.at >= cursor));
        reaching.map(move |queue| queue.records_from(cursor)).kmerge_by(|one, other| one.at < other.at)
    }

    /// The changes from `cursor` on, with those that were dropped recently.
    pub fn changes_from(&self, cursor: Cursor) -> impl Iterator<Item = KnownChange<'_>> {
        let kept = self.records_from(cursor).map(|record| KnownChange { at: record.at, key: &record.key, record: Some(record) });
        let dropped = self.dropped.iter_from(cursor).map(|(at, key)| KnownChange { at: *at, key, record: None });
        kept.merge_by(dropped, |one, other| one.at < other.at)
    }

    /// Whether [`changes_from`](Self::changes_from) omits no change from `revision` on, whatever the floors are.
    pub const fn knows_changed_keys_from(&self, revision: u64) -> bool {
        self.dropped.is_complete_from(revision)
    }

    /// Declares all changes below the floors unknown, as they are in a restored state.
    pub fn forget_dropped_keys(&mut self) {
        self.dropped = DroppedKeys::starting_at(self.zones.highest_floor().oldest_event);
    }

    /// The number of records below `revision`.
    pub fn count_below(&self, revision: u64) -> u64 {
        self.queues.iter().map(|queue| queue.positions_below(revision).count() as u64).sum()
    }

    /// The key's entry at `revision`, if it has changed since. The inner `None` means that the key was absent.
    pub fn overwritten(&self, key: &[u8], revision: u64) -> Option<Option<EntryRef<'_>>> {
        self.first_after(self.index.get(key)?, revision)
    }

    /// [`overwritten`](Self::overwritten) for each key of a range that has records.
    pub fn range<'a>(
        &'a self,
        bounds: &Bounds<'_>,
        revision: u64,
    ) -> impl Iterator<Item = (&'a [u8], Option<Option<EntryRef<'a>>>)> + use<'a> {
        self.index.range(&bounds.visible(self.is_programs)).map(move |(key, versions)| (key, self.first_after(versions, revision)))
    }

    /// The key that follows the first `n` keys of a range that have records.
    pub fn nth_key(&self, bounds: &Bounds<'_>, n: usize) -> Option<&[u8]> {
        self.index.range(&bounds.visible(self.is_programs)).nth(n).map(|(key, _)| key)
    }

    /// The first revision, from `revision` on, that may change a range. It is exact if at most `max_keys` of its keys have records.
    pub fn first_possible_change(&self, bounds: &Bounds<'_>, revision: u64, max_keys: usize) -> u64 {
        if self.nth_key(bounds, max_keys).is_some() {
            return revision;
        }
        let next = |versions: &Versions| versions.get(versions.partition_point(|version| version.revision < revision)).copied();
        self.index.range(bounds).filter_map(|(_, versions)| next(versions)).map(|next| next.revision).min().unwrap_or(u64::MAX)
    }

    /// A key's last record up to `revision`, and its first one after that.
    pub fn records_around(&self, key: &[u8], revision: u64) -> [Option<&Record>; 2] {
        let Some(versions) = self.index.get(key) else { return [None; 2] };
        let next = versions.partition_point(|version| version.revision <= revision);
        [next.checked_sub(1), Some(next)].map(|index| self.record(versions.get(index?)?.position))
    }

    fn first_after(&self, versions: &Versions, revision: u64) -> Option<Option<EntryRef<'_>>> {
        let first = versions.get(versions.partition_point(|version| version.revision <= revision))?;
        Some(self.record(first.position)?.previous.as_ref().map(Previous::as_entry))
    }

    fn record(&self, position: u64) -> Option<&Record> {
        self.queues.get(queue_at(position))?.record(position)
    }
}

/// The size at which a queue's open segment is full.
fn segment_limit(queue: &Queue, format: Format, map: Option<&MapTable>) -> u64 {
    let full = map.map_or(u64::MAX, |map| MAX_MAP_SEGMENTS.saturating_mul(map.segment_bytes() as u64)).min(SEGMENT_BYTES);
    match format {
        Format::Interleaved => full,
        Format::ValuesLast => (queue.size.copied().max(full) / MIN_SEGMENTS).min(full),
    }
}
