//! One change in the history, and the space that it counts for.

use super::previous::Previous;
use crate::kv::Cursor;
use pbft_invariant::deduct;
use std::sync::Arc;

/// The memory of a record and its index entry, beyond the key and the replaced entry.
pub(super) const RECORD_OVERHEAD: u64 = 192;
/// The part of a value that counts towards the budget for records. Values of ordinary size thus fill the memory with no more
/// records than in version 3.
const VALUE_BYTES_IN_RECORD: u64 = 1 << 10;

/// One change of one key. It holds the entry that was replaced; the new one is in the key's next record or in the table, so the
/// history holds each version once.
#[derive(Clone, Debug)]
pub(in crate::kv) struct Record {
    /// The change's revision, and its place among the changes of that revision.
    pub at: Cursor,
    pub key: Arc<[u8]>,
    pub previous: Option<Previous>,
    pub stamps: Stamps,
}

impl Record {
    pub(super) fn size(&self) -> Size {
        let entry_bytes = self.previous.as_ref().map_or(0, |previous| previous.as_entry().encoded_len());
        let value_bytes = self.previous.as_ref().map_or(0, |previous| previous.as_entry().value_len()) as u64;
        Size {
            total: (self.key.len().saturating_add(entry_bytes) as u64).saturating_add(RECORD_OVERHEAD),
            values: value_bytes.saturating_sub(VALUE_BYTES_IN_RECORD),
            taken_over: if self.own_slot().is_some() { value_bytes } else { 0 },
        }
    }

    /// The slot of the chunk that holds only the replaced value, if it has one.
    pub(super) fn own_slot(&self) -> Option<u32> {
        if let Some(Previous::InChunk(entry)) = &self.previous { entry.own_slot } else { None }
    }
}

/// The encoded stamps of the replaced entry and of a deletion. Each is empty if it is unknown.
///
/// They share one allocation, in which the first has its length before it.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Stamps(Box<[u8]>);

impl Stamps {
    pub fn new(previous: &[u8], deletion: &[u8]) -> Self {
        if previous.is_empty() && deletion.is_empty() {
            return Self::default();
        }
        let [low, high, ..] = previous.len().to_le_bytes();
        Self([&[low, high], previous, deletion].concat().into())
    }

    pub fn previous(&self) -> &[u8] {
        self.split().0
    }

    pub fn deletion(&self) -> &[u8] {
        self.split().1
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn split(&self) -> (&[u8], &[u8]) {
        let (length, rest) = self.0.split_first_chunk().unwrap_or((&[0; 2], &[]));
        rest.split_at_checked(u16::from_le_bytes(*length).into()).unwrap_or_default()
    }
}

/// The bytes that records count for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct Size {
    pub total: u64,
    /// The part that counts towards the budget for values.
    pub values: u64,
    /// The part that is in chunks which the history has taken over from the map.
    taken_over: u64,
}

impl Size {
    /// The part that counts towards the budget for records.
    pub const fn records(self) -> u64 {
        self.total.saturating_sub(self.values)
    }

    /// The part that was copied into segments.
    pub const fn copied(self) -> u64 {
        self.total.saturating_sub(self.taken_over)
    }

    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            total: self.total.saturating_add(other.total),
            values: self.values.saturating_add(other.values),
            taken_over: self.taken_over.saturating_add(other.taken_over),
        }
    }

    pub fn deduct(&mut self, part: Self) {
        deduct(&mut self.total, part.total);
        deduct(&mut self.values, part.values);
        deduct(&mut self.taken_over, part.taken_over);
    }
}
