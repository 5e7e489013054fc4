//! The store's entries, in hash buckets for lookups and with an ordered key index for ranges.

use super::bucket::{Bucket, bucket_of};
use super::cow_buckets::CowBuckets;
use super::entries::StoredEntry;
use std::collections::BTreeSet;
use std::ops::Bound;

/// All entries of a store. Lookups go through the small hash buckets, because a search in one large tree misses the CPU cache at
/// every level.
#[derive(Debug)]
pub(super) struct Table {
    buckets: CowBuckets,
    /// All keys in order, for range reads.
    keys: BTreeSet<Box<[u8]>>,
}

impl Table {
    pub(super) fn new(buckets: CowBuckets) -> Self {
        let keys = buckets.iter().flat_map(Bucket::entries).map(|entry| entry.key().into()).collect();
        Self { buckets, keys }
    }

    pub(super) const fn buckets(&self) -> &CowBuckets {
        &self.buckets
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The bucket that holds, or would hold, `key`.
    pub(super) fn bucket(&self, key: &[u8]) -> Option<&Bucket> {
        self.buckets.get(bucket_of(key, self.buckets.count()))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&StoredEntry> {
        self.bucket(key)?.get(key)
    }

    /// The keys at or above `key`, in order.
    pub(super) fn keys_from<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.keys.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).map(|key| &**key)
    }

    /// All entries, bucket by bucket.
    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredEntry> {
        self.buckets.iter().flat_map(Bucket::entries)
    }

    /// Returns the number of the bucket that changed, and the entry that was replaced.
    pub(super) fn put(&mut self, entry: &StoredEntry) -> (u32, Option<StoredEntry>) {
        let number = bucket_of(entry.key(), self.buckets.count());
        let replaced = self.buckets.get_mut(number).and_then(|bucket| bucket.put(entry.clone()));
        if replaced.is_none() {
            self.keys.insert(entry.key().into());
        }
        (number, replaced)
    }

    /// Returns the number of the bucket that changed, and the entry that was removed.
    pub(super) fn remove(&mut self, key: &[u8]) -> (u32, Option<StoredEntry>) {
        let number = bucket_of(key, self.buckets.count());
        self.keys.remove(key);
        (number, self.buckets.get_mut(number).and_then(|bucket| bucket.remove(key)))
    }
}
