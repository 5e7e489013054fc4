//! The formats and rules that only earlier versions of the store, and their stored requests, need.

pub(super) mod buckets;
pub(super) mod store_1;
pub(super) mod store_2;
