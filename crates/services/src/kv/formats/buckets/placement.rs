//! Buckets in store version 1, which puts a key into the bucket of its hash.
//!
//! A bucket is hashed whole after a change and fetched whole in a state transfer (R14), and a client can choose keys that all fall
//! into one. Each bucket therefore has a size limit.

use pbft_crypto::Digest;
use pbft_protocol::execution::MAX_CHUNK_BYTES;

/// The lowest size limit of a bucket, in bytes. The largest entry fits within it.
const MIN_BUCKET_LIMIT: u64 = 16 << 20;
/// The bytes that are divided among the buckets to give each its size limit, before clamping.
const TOTAL_BUCKET_BYTES: u64 = 4 << 30;

/// The number of the bucket that holds `key` in version 1, in `0..count`.
pub(in crate::kv) fn bucket_of(key: &[u8], count: u32) -> u32 {
    let [first, second, third, fourth, ..] = *Digest::of("pbft kv bucket", &[key]).as_bytes();
    u32::from_le_bytes([first, second, third, fourth]).checked_rem(count).unwrap_or(0)
}

/// The size limit of each of `count` buckets.
pub(in crate::kv) fn max_bucket_bytes(count: u32) -> u64 {
    TOTAL_BUCKET_BYTES.checked_div(count.into()).unwrap_or(0).clamp(MIN_BUCKET_LIMIT, MAX_CHUNK_BYTES)
}
