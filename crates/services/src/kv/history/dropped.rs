//! The keys of the records that were dropped last. They show that a lagging watcher of other keys has lost nothing (R26).

use crate::kv::Cursor;
use pbft_invariant::deduct;
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_BYTES: usize = 8 << 20;
/// The memory that a key takes besides its bytes.
const KEY_OVERHEAD: usize = 80;

/// Each replica keeps its own in memory. It is not part of the state.
#[derive(Debug, Default)]
pub(super) struct DroppedKeys {
    keys: BTreeMap<Cursor, Arc<[u8]>>,
    bytes: usize,
    /// The revision from which every dropped record is listed.
    complete_from: u64,
}

impl DroppedKeys {
    pub fn starting_at(revision: u64) -> Self {
        Self { complete_from: revision, ..Self::default() }
    }

    pub const fn is_complete_from(&self, revision: u64) -> bool {
        revision >= self.complete_from
    }

    pub fn insert(&mut self, at: Cursor, key: &Arc<[u8]>) {
        if !self.is_complete_from(at.revision) {
            return;
        }
        self.bytes = self.bytes.saturating_add(key.len().saturating_add(KEY_OVERHEAD));
        self.keys.insert(at, key.clone());
        while self.bytes > MAX_BYTES
            && let Some((oldest, key)) = self.keys.pop_first()
        {
            deduct(&mut self.bytes, key.len().saturating_add(KEY_OVERHEAD));
            self.complete_from = self.complete_from.max(oldest.revision.saturating_add(1));
        }
    }

    pub fn iter_from(&self, cursor: Cursor) -> impl Iterator<Item = (&Cursor, &Arc<[u8]>)> {
        self.keys.range(cursor..)
    }
}
