//! The keys and the lease that a command concerns.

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

/// The end of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeEnd {
    /// The range holds only the start key.
    Start,
    /// The range holds all keys that have the start key as a prefix.
    Prefix,
    /// The range ends before this key.
    Before(Blob),
    /// The range extends to the store's last key.
    Last,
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

impl RangeEnd {
    /// An exclusive end at `key`.
    pub fn before(key: impl AsRef<[u8]>) -> Self {
        Self::Before(key.as_ref().into())
    }

    /// Whether `key`, which must not be below `start`, is in the range. If it is not, no greater key is.
    pub(in crate::kv) fn includes(&self, start: &[u8], key: &[u8]) -> bool {
        match self {
            Self::Start => key == start,
            Self::Prefix => key.starts_with(start),
            Self::Before(end) => key < &**end,
            Self::Last => true,
        }
    }
}
