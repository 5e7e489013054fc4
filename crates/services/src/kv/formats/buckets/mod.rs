//! The buckets in which store versions 1 and 2 keep their entries in memory.

mod bucket;
mod bucket_table;
mod cow_buckets;
pub(in crate::kv) mod placement;

pub(in crate::kv) use bucket::{Bucket, framed_size};
pub(in crate::kv) use bucket_table::{BucketTable, MAX_FILL_BYTES};
pub(in crate::kv) use cow_buckets::CowBuckets;
