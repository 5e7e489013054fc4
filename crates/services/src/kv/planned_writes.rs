//! The writes of a program's call, before the executor has checked them against the quota (R40).

use super::changes::Change;
use super::entries::{METADATA_BYTES, StoredEntry};
use super::program::{CallNote, Origin, call_key, event_key, event_note};
use pbft_message::codec;

/// A call's note is divided at this size, so that each part fits into an answer to a watch.
const MAX_NOTE_BYTES: usize = 512 << 10;

/// Writes that can be [committed](super::KeyValueStore::commit_writes) as the next revision.
#[derive(Debug, Default)]
pub struct PlannedWrites {
    pub(super) changes: Vec<Change>,
    /// The bytes in the quota of the entries that they create, and of those that they replace or delete.
    pub(super) added_bytes: u64,
    pub(super) removed_bytes: u64,
}

impl PlannedWrites {
    /// The bytes that count towards the quota after the writes.
    pub const fn used_bytes_after(&self, before: u64) -> u64 {
        before.saturating_add(self.added_bytes).saturating_sub(self.removed_bytes)
    }

    /// Adds the note of the call that makes the writes. A timer's call has no `origin`.
    pub fn add_call(&mut self, origin: Option<Origin<'_>>, call: &CallNote<'_>) {
        let key = call_key(origin);
        for part in codec::encode(call).chunks(MAX_NOTE_BYTES) {
            self.add_note(&key, part);
        }
    }

    /// Adds the note of an event.
    pub fn add_event(&mut self, time: u64, topic: &str, text: &str) {
        self.add_note(&event_key(topic), &event_note(time, text));
    }

    fn add_note(&mut self, key: &[u8], value: &[u8]) {
        self.changes.push(Change { key: key.into(), entry: Some(StoredEntry::from_parts(key, value, &[0; METADATA_BYTES])) });
    }
}
