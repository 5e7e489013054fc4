//! The rules by which the store refuses a write in version 1.

use super::KeyValueStore;
use crate::kv::changes::Change;
use crate::kv::entries::StoredEntry;
use crate::kv::legacy::{BUCKET_LIMIT, max_bucket_bytes};
use crate::kv::table::framed_size;

impl KeyValueStore {
    /// The description and value of a bucket's limit, if the puts could exceed it. Each affected bucket is charged the growth of all.
    pub(super) fn exceeded_hashed_bucket_limit(&self, changes: &[Change]) -> Option<(&'static str, u64)> {
        let (entries, put) = (&self.state.entries.buckets, || changes.iter().filter_map(|change| change.entry.as_ref()));
        let limit = max_bucket_bytes(entries.buckets().count());
        let growth = |entry: &StoredEntry| framed_size(entry).saturating_sub(entries.get(entry.key()).map_or(0, framed_size));
        let bytes = put().map(growth).fold(0, u64::saturating_add);
        let mut buckets = put().filter_map(|entry| entries.bucket(entry.key()));
        let fits = bytes == 0 || buckets.all(|bucket| bucket.bytes().saturating_add(bytes) <= limit);
        (!fits).then_some((BUCKET_LIMIT, limit))
    }
}
