//! The result of an action before its entries are copied. A command that is refused later then copies nothing.

use crate::kv::ActionResult;
use crate::kv::entries::StoredEntry;

/// A result without its entries, and the stored entries that belong in it.
pub(in crate::kv) struct Outcome {
    pub(super) result: ActionResult,
    pub(super) entries: Vec<StoredEntry>,
    pub(super) keys_only: bool,
}

impl Outcome {
    pub(super) const fn new(result: ActionResult, entries: Vec<StoredEntry>) -> Self {
        Self { result, entries, keys_only: false }
    }

    /// Whether the limit on results ended a range early.
    pub const fn is_partial(&self) -> bool {
        matches!(&self.result, ActionResult::Range(range) if range.is_partial)
    }

    pub fn into_result(mut self) -> ActionResult {
        let copy = if self.keys_only { StoredEntry::to_entry_without_value } else { StoredEntry::to_entry };
        let mut entries = self.entries.iter().map(copy);
        match &mut self.result {
            ActionResult::Range(range) => range.entries = entries.collect(),
            ActionResult::Put { previous, .. } => *previous = entries.next(),
            ActionResult::Delete { previous, .. } => *previous = entries.collect(),
            ActionResult::Transaction { .. } => {}
        }
        self.result
    }
}
