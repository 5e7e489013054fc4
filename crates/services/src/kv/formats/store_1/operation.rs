//! The requests of store version 1.

use crate::kv::{RangeEnd, Relation};
use pbft_message::Blob;
use pbft_message::codec::{self, DecodeError};
use serde::{Deserialize, Serialize};

/// A request in the format of store version 1, which every version accepts. New programs send a [`Command`](crate::kv::Command).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// One read or write.
    Step(Step),
    /// A put that happens only if the key is as expected.
    CompareAndSwap {
        /// The key.
        key: Blob,
        /// The condition that the key's current entry must meet.
        expected: Expected,
        /// The new value.
        value: Blob,
    },
    /// An atomic list of steps, selected by the outcome of comparisons.
    Transaction {
        /// The comparisons, evaluated before any step.
        compare: Vec<Compare>,
        /// The steps to run if all comparisons hold, or there are none. Each step sees the changes of earlier steps.
        success: Vec<Step>,
        /// The steps to run if any comparison fails.
        failure: Vec<Step>,
    },
}

/// One read or write, alone or in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Writes a value. The revision increases even if the value is unchanged.
    Put {
        /// The key.
        key: Blob,
        /// The value.
        value: Blob,
    },
    /// Reads one key.
    Get {
        /// The key.
        key: Blob,
    },
    /// Deletes one key.
    Delete {
        /// The key.
        key: Blob,
    },
    /// Reads a range of keys in bytewise order.
    Range {
        /// The inclusive lower bound; empty to start at the first key.
        start: Blob,
        /// The end of the range.
        end: RangeEnd,
        /// The maximum number of entries. 0, or a value above the store's maximum, selects that maximum.
        limit: u64,
    },
}

/// The condition of a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// No entry.
    Absent,
    /// An entry with this value.
    Value(Blob),
    /// An entry last changed at this revision; 0 matches an absent key.
    ModRevision(u64),
}

/// A transaction's condition on one key, such as "version greater than 3".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The key.
    pub key: Blob,
    /// The comparison operator.
    pub relation: Relation,
    /// The field to compare and the value to compare it with.
    pub target: Target,
}

/// The field of an entry to compare, and the operand. As in etcd, the version and revisions of an absent key are 0, and a
/// comparison with its value never holds, not even `NotEqual`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The number of puts since the key was created.
    Version(u64),
    /// The revision that created the key.
    CreateRevision(u64),
    /// The revision that last changed the key.
    ModRevision(u64),
    /// The value, compared bytewise.
    Value(Blob),
}

impl Operation {
    /// Writes a value.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Step::put(key, value).into()
    }

    /// Reads one key.
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Step::get(key).into()
    }

    /// Deletes one key.
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        Step::delete(key).into()
    }

    /// Reads at most `limit` keys from `start` to `end`. A limit of 0 selects the store's maximum.
    pub fn range(start: impl AsRef<[u8]>, end: RangeEnd, limit: u64) -> Self {
        Step::range(start, end, limit).into()
    }

    /// Writes a value if the key is as expected.
    pub fn compare_and_swap(key: impl AsRef<[u8]>, expected: Expected, value: impl AsRef<[u8]>) -> Self {
        Self::CompareAndSwap { key: key.as_ref().into(), expected, value: value.as_ref().into() }
    }

    /// Whether the operation is read-only in every state of the store.
    pub fn is_read(&self) -> bool {
        match self {
            Self::Step(step) => step.is_read(),
            Self::CompareAndSwap { .. } => false,
            Self::Transaction { success, failure, .. } => success.iter().chain(failure).all(Step::is_read),
        }
    }

    /// The canonical bytes, to be sent in a request.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes an operation from its canonical bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}

impl Step {
    /// Writes a value.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::Put { key: key.as_ref().into(), value: value.as_ref().into() }
    }

    /// Reads one key.
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Self::Get { key: key.as_ref().into() }
    }

    /// Deletes one key.
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        Self::Delete { key: key.as_ref().into() }
    }

    /// Whether the step is read-only.
    const fn is_read(&self) -> bool {
        matches!(self, Self::Get { .. } | Self::Range { .. })
    }

    /// Reads at most `limit` keys from `start` to `end`. A limit of 0 selects the store's maximum.
    pub fn range(start: impl AsRef<[u8]>, end: RangeEnd, limit: u64) -> Self {
        Self::Range { start: start.as_ref().into(), end, limit }
    }
}

impl From<Step> for Operation {
    fn from(step: Step) -> Self {
        Self::Step(step)
    }
}

impl Compare {
    /// Creates a comparison of the entry at `key` with `target`.
    pub fn new(key: impl AsRef<[u8]>, relation: Relation, target: Target) -> Self {
        Self { key: key.as_ref().into(), relation, target }
    }
}
