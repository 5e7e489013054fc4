//! The keys and the lease that a command concerns.

use crate::kv::RangeEnd;
use pbft_message::Blob;
use serde::{Deserialize, Serialize};

/// The id of a lease. 0 means none.
pub type LeaseId = u64;

/// A set of consecutive keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The inclusive lower bound.
    pub start: Blob,
    /// The end.
    pub end: RangeEnd,
}

impl KeyRange {
    /// One key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self { start: key.as_ref().into(), end: RangeEnd::Start }
    }

    /// All keys with a prefix.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self { start: prefix.as_ref().into(), end: RangeEnd::Prefix }
    }

    /// Whether the range holds `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &*self.start && self.end.includes(&self.start, key)
    }
}
