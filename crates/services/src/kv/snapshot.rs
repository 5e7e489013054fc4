//! The store's snapshot layout: chunk 0 is a header, and each further chunk is one bucket.

use super::bucket::Bucket;
use super::cow_buckets::CowBuckets;
use pbft_message::codec;
use pbft_protocol::service::Snapshot;
use serde::{Deserialize, Serialize};

/// The index of a bucket's chunk.
pub(super) fn chunk_of(bucket: u32) -> u32 {
    bucket.saturating_add(1)
}

/// The contents of chunk 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    /// The store's revision.
    pub(super) revision: u64,
    /// The number of keys.
    pub(super) keys: u64,
}

/// A snapshot of the store. It shares each bucket with the live store until that bucket changes.
pub(super) struct FrozenStore {
    pub(super) header: Header,
    pub(super) buckets: CowBuckets,
}

impl Snapshot for FrozenStore {
    fn chunk_count(&self) -> u32 {
        self.buckets.count().saturating_add(1)
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        match index.checked_sub(1) {
            None => codec::encode(&self.header),
            Some(bucket) => self.buckets.get(bucket).map(Bucket::encode).unwrap_or_default(),
        }
    }
}
