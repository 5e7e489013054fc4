//! The changes of one revision.

use super::entries::StoredEntry;
use std::sync::Arc;

/// A put or deletion. A revision changes each key at most once, and deletes only keys that exist. In a program's store, it may also
/// be a note.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub key: Arc<[u8]>,
    /// The new entry, or `None` for a deletion.
    pub entry: Option<StoredEntry>,
}
