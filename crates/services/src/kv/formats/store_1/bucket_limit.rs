//! The rules by which the store refuses a write in version 1.

use super::KeyValueStore;
use crate::kv::buckets::placement::max_bucket_bytes;
use crate::kv::changes::Change;
use crate::kv::entries::StoredEntry;
use crate::kv::refusal::{Exceeded, Refusal};
use crate::kv::table::framed_size;

impl KeyValueStore {
    /// Refuses puts that could exceed a bucket's limit. Each affected bucket is charged the growth of all.
    pub(super) fn check_hashed_buckets(&self, changes: &[Change]) -> Result<(), Exceeded> {
        let (entries, put) = (&self.state.entries.buckets, || changes.iter().filter_map(|change| change.entry.as_ref()));
        let limit = max_bucket_bytes(entries.buckets().count());
        let growth = |entry: &StoredEntry| framed_size(entry).saturating_sub(entries.get(entry.key()).map_or(0, framed_size));
        let bytes = put().map(growth).fold(0, u64::saturating_add);
        let mut buckets = put().filter_map(|entry| entries.bucket(entry.key()));
        let fits = bytes == 0 || buckets.all(|bucket| bucket.bytes().saturating_add(bytes) <= limit);
        if fits { Ok(()) } else { Err(Refusal::BucketSize.above(limit)) }
    }
}
