//! The store's entries, with an index of each lease's keys.
//!
//! Versions 1 and 2 keep the entries in memory, in `buckets`. Version 3 writes them to a `map_table`, whose chunks can be on
//! disk. After the switch, the entries move out of the buckets a few at a time. Until then each key is in exactly one of the two.

mod entry_ref;
mod map_table;

pub(super) use super::formats::buckets::{Bucket, BucketTable, CowBuckets, MAX_FILL_BYTES, framed_size};
pub(super) use super::lease_size::LeaseSize;
pub(super) use entry_ref::{EntryRef, merge_by_key};
pub(super) use map_table::{MapTable, Storage};

use super::LeaseId;
use super::access::EncodedStamp;
use super::bounds::Bounds;
use super::entries::StoredEntry;
use super::work::Work;
use std::sync::Arc;

/// All entries of a store.
#[derive(Debug)]
pub(super) struct Table {
    pub buckets: BucketTable,
    /// `None` before version 3.
    pub map: Option<MapTable>,
}

impl Table {
    pub fn len(&self) -> u64 {
        (self.buckets.len() as u64).saturating_add(self.map.as_ref().map_or(0, MapTable::len))
    }

    pub fn get(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.buckets.get(key).map(EntryRef::InMemory).or_else(|| self.map.as_ref()?.get(key).map(EntryRef::InMap))
    }

    /// The entries of a range, in order. Passing a deleted key is charged to `work`, and the iterator ends if that is exceeded.
    pub fn range<'a>(&'a self, bounds: &Bounds<'_>, work: &'a Work) -> impl Iterator<Item = EntryRef<'a>> + use<'a> {
        let in_map = self.map.as_ref().map(|map| map.range(bounds, work)).into_iter().flatten();
        merge_by_key(self.buckets.range(bounds).map(EntryRef::InMemory), in_map.map(EntryRef::InMap))
    }

    /// The map, if it holds all entries.
    pub fn only_map(&self) -> Option<&MapTable> {
        self.map.as_ref().filter(|_| self.buckets.len() == 0)
    }

    pub fn lease_size(&self, lease: LeaseId) -> LeaseSize {
        self.buckets.lease_size(lease).plus(self.map.as_ref().map(|map| map.lease_size(lease)).unwrap_or_default())
    }

    /// A lease's keys in ascending order. It charges `work` as [`range`](Self::range) does.
    pub fn lease_keys(&self, lease: LeaseId, work: &Work) -> Vec<Arc<[u8]>> {
        let in_map = self.map.iter().flat_map(|map| map.lease_keys(lease, work));
        let mut keys: Vec<Arc<[u8]>> = self.buckets.lease_keys(lease).cloned().chain(in_map).collect();
        keys.sort();
        keys
    }

    /// The first of a lease's keys from `start` on.
    pub fn next_lease_key(&self, lease: LeaseId, start: &[u8], work: &Work) -> Option<Arc<[u8]>> {
        let in_buckets = self.buckets.lease_keys(lease).find(|key| ***key >= *start).cloned();
        let in_map = self.map.as_ref().and_then(|map| map.next_lease_key(lease, start, work));
        in_buckets.into_iter().chain(in_map).min()
    }

    /// Makes the map separate large values and dense marks of removals from its other data.
    pub fn start_separating(&mut self) {
        if let Some(map) = &mut self.map {
            map.start_separating();
        }
    }

    /// Puts or removes a key. `old_lease` is that of the key's present entry, or `None` if there is no entry.
    pub fn set(&mut self, key: &[u8], entry: Option<&StoredEntry>, old_lease: Option<LeaseId>, stamp: &EncodedStamp) {
        match (&mut self.map, entry) {
            (Some(map), _) => {
                let was_in_map = self.buckets.remove(key).is_none();
                map.set(key, entry, old_lease.filter(|_| was_in_map), stamp);
            }
            (None, Some(entry)) => self.buckets.put(entry),
            (None, None) => _ = self.buckets.remove(key),
        }
    }

    /// The number of entries that are still to be moved out of the buckets.
    pub fn unmigrated(&self) -> u64 {
        if self.map.is_some() { self.buckets.len() as u64 } else { 0 }
    }

    /// Moves the next entries from the buckets to the map, if any are left. Their writers are not known.
    pub fn migrate(&mut self) {
        let Some(map) = self.map.as_mut().filter(|_| self.buckets.len() > 0) else { return };
        for entry in self.buckets.take_first(map.segment_bytes()) {
            map.set(entry.key(), Some(&entry), None, &EncodedStamp::default());
        }
    }

    /// Whether [`maintain`](Self::maintain) has work to do.
    pub fn needs_maintenance(&self) -> bool {
        self.unmigrated() > 0 || self.map.as_ref().is_some_and(MapTable::needs_maintenance)
    }

    /// Does a bounded step of the upkeep that writes have left, such as freeing the space of deleted entries.
    pub fn maintain(&mut self) {
        self.migrate();
        self.map.iter_mut().for_each(MapTable::maintain);
    }
}
