//! The entries of versions 1 and 2: buckets in memory that are chunks of the state, with indexes by key and by lease.
//!
//! Version 1 puts a key into the bucket of its hash. In a large store, a burst of new keys then changes every bucket, and the next
//! checkpoint rehashes the whole state. Version 2 fills one *open* bucket after another instead, and leaves existing keys in place.

use super::bucket::{Bucket, framed_size};
use super::cow_buckets::CowBuckets;
use crate::kv::LeaseId;
use crate::kv::bounds::Bounds;
use crate::kv::entries::StoredEntry;
use crate::kv::formats::buckets::placement::bucket_of;
use crate::kv::lease_size::LeaseSize;
use pbft_invariant::{Checked, deduct, ensure_equal};
use pbft_protocol::execution::MAX_CHUNK_BYTES;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The open bucket takes new keys until it has twice the average size, and at least this many bytes.
const MIN_FILL_BYTES: u64 = 4 << 10;
/// The size up to which a bucket can take the largest entry that any genesis allows, and still be a chunk.
pub(in crate::kv) const MAX_FILL_BYTES: u64 = MAX_CHUNK_BYTES - (10 << 20);

#[derive(Debug)]
pub(in crate::kv) struct BucketTable {
    buckets: CowBuckets,
    /// All entries in the order of their keys.
    index: BTreeSet<Indexed>,
    /// The keys of each lease that has any.
    attached: BTreeMap<LeaseId, Attached>,
    /// Whether each key is in the bucket of its hash.
    hashes_keys: bool,
    /// The bucket that takes new keys otherwise.
    pub open: u32,
    /// The size of all buckets.
    bytes: u64,
    /// The buckets that changed since this was last taken.
    pub changed: BTreeSet<u32>,
}

/// The keys of one lease.
#[derive(Debug, Default)]
struct Attached {
    keys: BTreeSet<Arc<[u8]>>,
    size: LeaseSize,
}

/// An entry with the number of its bucket. It compares by key only.
#[derive(Debug)]
struct Indexed {
    entry: StoredEntry,
    bucket: u32,
}

impl Borrow<[u8]> for Indexed {
    fn borrow(&self) -> &[u8] {
        self.entry.key()
    }
}

impl Ord for Indexed {
    fn cmp(&self, other: &Self) -> Ordering {
        self.entry.cmp(&other.entry)
    }
}

impl PartialOrd for Indexed {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Eq for Indexed {}

impl PartialEq for Indexed {
    fn eq(&self, other: &Self) -> bool {
        self.entry == other.entry
    }
}

impl BucketTable {
    pub fn new(buckets: CowBuckets) -> Self {
        let numbered = (0..).zip(buckets.iter());
        let index = numbered.flat_map(|(bucket, all)| all.entries().cloned().map(move |entry| Indexed { entry, bucket })).collect();
        let bytes = buckets.iter().map(Bucket::bytes).sum();
        let mut table = Self {
            buckets: buckets.clone(),
            index,
            attached: BTreeMap::new(),
            hashes_keys: true,
            open: 0,
            bytes,
            changed: BTreeSet::new(),
        };
        buckets.iter().flat_map(Bucket::entries).for_each(|entry| table.attach(entry));
        table
    }

    pub const fn buckets(&self) -> &CowBuckets {
        &self.buckets
    }

    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// The average size of a bucket after `added` more bytes.
    pub fn average_bytes(&self, added: u64) -> u64 {
        self.bytes.saturating_add(added).checked_div(self.buckets.count().into()).unwrap_or(u64::MAX)
    }

    /// Switches from the placement of version 1 to the open bucket.
    pub const fn stop_hashing_keys(&mut self, open: u32) {
        self.hashes_keys = false;
        self.open = open;
    }

    /// The bucket that holds `key`; in version 1 also the one that would hold it.
    pub fn bucket(&self, key: &[u8]) -> Option<&Bucket> {
        self.buckets.get(self.number_of(key)?)
    }

    fn number_of(&self, key: &[u8]) -> Option<u32> {
        if self.hashes_keys { Some(bucket_of(key, self.buckets.count())) } else { Some(self.index.get(key)?.bucket) }
    }

    pub fn get(&self, key: &[u8]) -> Option<&StoredEntry> {
        // In version 1 the key's hash names its bucket, which is quicker to search than the index.
        if self.hashes_keys { self.bucket(key)?.get(key) } else { Some(&self.index.get(key)?.entry) }
    }

    /// The entries of a range, in order.
    pub fn range<'a>(&'a self, bounds: &Bounds<'_>) -> impl Iterator<Item = &'a StoredEntry> + use<'a> {
        self.index.range::<[u8], _>(bounds.as_range()).map(|indexed| &indexed.entry)
    }

    /// All entries, bucket by bucket.
    pub fn iter(&self) -> impl Iterator<Item = &StoredEntry> {
        self.buckets.iter().flat_map(Bucket::entries)
    }

    pub fn lease_size(&self, lease: LeaseId) -> LeaseSize {
        self.attached.get(&lease).map(|attached| attached.size).unwrap_or_default()
    }

    pub fn lease_keys(&self, lease: LeaseId) -> impl Iterator<Item = &Arc<[u8]>> {
        self.attached.get(&lease).into_iter().flat_map(|attached| &attached.keys)
    }

    /// Inserts or replaces an entry.
    pub fn put(&mut self, entry: &StoredEntry) {
        let number = match self.number_of(entry.key()) {
            Some(number) if self.hashes_keys || self.may_stay(number, entry) => number,
            _ => {
                let open = self.open_bucket();
                self.remove(entry.key());
                open
            }
        };
        let replaced = self.buckets.get_mut(number).and_then(|bucket| bucket.put(entry.clone()));
        self.index.replace(Indexed { entry: entry.clone(), bucket: number });
        self.bytes = self.bytes.saturating_add(framed_size(entry));
        deduct(&mut self.bytes, replaced.as_ref().map_or(0, framed_size));
        self.changed.insert(number);
        replaced.iter().for_each(|replaced| self.detach(replaced));
        self.attach(entry);
    }

    /// Removes an entry and returns it.
    pub fn remove(&mut self, key: &[u8]) -> Option<StoredEntry> {
        let number = self.index.take(key)?.bucket;
        let removed = self.buckets.get_mut(number)?.remove(key)?;
        deduct(&mut self.bytes, framed_size(&removed));
        self.changed.insert(number);
        self.detach(&removed);
        Some(removed)
    }

    /// Removes and returns about `bytes` of entries, and at least one. It empties one bucket after another, so few chunks change.
    pub fn take_first(&mut self, bytes: usize) -> Vec<StoredEntry> {
        let mut taken = 0_usize;
        let fits = |entry: &&StoredEntry| {
            let total = taken.saturating_add(entry.encoding().len());
            std::mem::replace(&mut taken, total) < bytes
        };
        let entries: Vec<StoredEntry> = self.iter().take_while(fits).cloned().collect();
        entries.iter().filter_map(|entry| self.remove(entry.key())).collect()
    }

    pub fn check_invariants(&self) -> Checked {
        for bucket in self.buckets.iter() {
            ensure_equal("the bytes of a bucket", bucket.bytes(), bucket.entries().map(framed_size).sum())?;
        }
        ensure_equal("the bytes of all buckets", self.bytes, self.buckets.iter().map(Bucket::bytes).sum())?;
        ensure_equal("the number of indexed entries", self.index.len(), self.iter().count())
    }

    fn attach(&mut self, entry: &StoredEntry) {
        if let lease @ 1.. = entry.metadata().lease {
            let attached = self.attached.entry(lease).or_default();
            attached.keys.insert(entry.key().into());
            attached.size.add(entry.key());
        }
    }

    fn detach(&mut self, entry: &StoredEntry) {
        let lease = entry.metadata().lease;
        let Some(attached) = self.attached.get_mut(&lease) else { return };
        attached.keys.remove(entry.key());
        attached.size.remove(entry.key());
        if attached.keys.is_empty() {
            self.attached.remove(&lease);
        }
    }

    /// The size from which a bucket takes no new key. It is above the average, so some bucket is always below it.
    fn fill_bytes(&self) -> u64 {
        self.average_bytes(0).saturating_mul(2).clamp(MIN_FILL_BYTES, MAX_FILL_BYTES)
    }

    /// Whether a new value stays in its key's bucket. One that grows leaves a full bucket.
    fn may_stay(&self, number: u32, entry: &StoredEntry) -> bool {
        let grows = |bucket: &Bucket| bucket.get(entry.key()).is_none_or(|old| framed_size(old) < framed_size(entry));
        self.buckets.get(number).is_some_and(|bucket| bucket.bytes() < self.fill_bytes() || !grows(bucket))
    }

    /// Advances to the next bucket that is not full, and returns it.
    fn open_bucket(&mut self) -> u32 {
        let fill_bytes = self.fill_bytes();
        let is_free = |number: &u32| self.buckets.get(*number).is_some_and(|bucket| bucket.bytes() < fill_bytes);
        self.open = (self.open..self.buckets.count()).chain(0..self.open).find(is_free).unwrap_or(self.open);
        self.open
    }
}
