//! Work in store version 2. Its prices ignore the length of keys, and its limits apply only within a batch.

pub(in crate::kv) mod batch_budget;
pub(in crate::kv) mod prices;

/// One clock report stops expiring leases after this many leases and keys.
pub const MAX_EXPIRED_PER_REPORT: usize = 5000;
