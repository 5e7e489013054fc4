//! The limit on a bucket, by which the store refuses a write in version 1.

use crate::kv::changes::Change;
use crate::kv::entries::StoredEntry;
use crate::kv::formats::buckets::placement::max_bucket_bytes;
use crate::kv::formats::buckets::{BucketTable, framed_size};
use crate::kv::refusal::{Exceeded, Refusal};

/// Refuses puts that could exceed a bucket's limit. Each affected bucket is charged the growth of all.
pub(in crate::kv) fn check_hashed_buckets(entries: &BucketTable, changes: &[Change]) -> Result<(), Exceeded> {
    let put = || changes.iter().filter_map(|change| change.entry.as_ref());
    let limit = max_bucket_bytes(entries.buckets().count());
    let growth = |entry: &StoredEntry| framed_size(entry).saturating_sub(entries.get(entry.key()).map_or(0, framed_size));
    let bytes = put().map(growth).fold(0, u64::saturating_add);
    let mut buckets = put().filter_map(|entry| entries.bucket(entry.key()));
    let fits = bytes == 0 || buckets.all(|bucket| bucket.bytes().saturating_add(bytes) <= limit);
    if fits { Ok(()) } else { Err(Refusal::BucketSize.above(limit)) }
}
