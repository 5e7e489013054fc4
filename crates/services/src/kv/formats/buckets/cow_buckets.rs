//! A two-level copy-on-write array of buckets, which makes snapshots cheap.

use super::bucket::Bucket;
use std::sync::Arc;

/// The number of buckets per group. A clone increments one reference count per group, and the first change to a group afterwards
/// increments one per bucket in it. This size keeps both cheap for thousands of buckets, of which dozens change between
/// checkpoints.
const GROUP_SIZE: usize = 16;

/// The store's buckets, indexed by number. A clone shares each bucket until it changes.
#[derive(Clone, Debug)]
pub(in crate::kv) struct CowBuckets {
    count: u32,
    groups: Vec<Arc<[Arc<Bucket>]>>,
}

impl CowBuckets {
    /// Creates `count` empty buckets.
    pub fn empty(count: u32) -> Self {
        let empty = Arc::new(Bucket::default());
        Self::of(&vec![empty; count as usize])
    }

    pub fn of(buckets: &[Arc<Bucket>]) -> Self {
        let count = u32::try_from(buckets.len()).unwrap_or(u32::MAX);
        Self { count, groups: buckets.chunks(GROUP_SIZE).map(Arc::from).collect() }
    }

    pub const fn count(&self) -> u32 {
        self.count
    }

    pub fn get(&self, number: u32) -> Option<&Bucket> {
        let (group, index) = position(number);
        self.groups.get(group)?.get(index).map(|bucket| &**bucket)
    }

    /// Mutable access to a bucket. The bucket and its group are copied first if they are shared.
    pub fn get_mut(&mut self, number: u32) -> Option<&mut Bucket> {
        let (group, index) = position(number);
        Arc::make_mut(self.groups.get_mut(group)?).get_mut(index).map(Arc::make_mut)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Bucket> {
        self.groups.iter().flat_map(|group| group.iter()).map(|bucket| &**bucket)
    }
}

const fn position(number: u32) -> (usize, usize) {
    (number as usize / GROUP_SIZE, number as usize % GROUP_SIZE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Entry;
    use crate::kv::entries::StoredEntry;
    use pbft_message::Blob;

    fn stored(key: u32) -> StoredEntry {
        StoredEntry::new(&Entry {
            key: key.to_le_bytes()[..].into(),
            value: Blob::default(),
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            lease: 0,
        })
    }

    #[test]
    fn buckets_are_independent_and_a_clone_is_unaffected_by_changes() {
        for count in [1, 15, 16, 17, 100] {
            let mut buckets = CowBuckets::empty(count);
            let copy = buckets.clone();
            for number in 0..count {
                buckets.get_mut(number).unwrap().put(stored(number));
            }
            assert_eq!((buckets.count(), buckets.iter().count()), (count, count as usize));
            for (number, bucket) in (0..).zip(buckets.iter()) {
                assert_eq!(bucket.encode(), buckets.get(number).unwrap().encode());
                assert!(bucket.entries().map(StoredEntry::encoding).eq([stored(number).encoding()]));
            }
            assert!(copy.iter().all(|bucket| bucket.entries().next().is_none()));
            assert!(buckets.get(count).is_none() && buckets.get_mut(count).is_none());
        }
    }
}
