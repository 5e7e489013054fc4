//! The pages in which another store's entries are imported (R30).

use crate::kv::Entry;
use pbft_message::Blob;
use serde::{Deserialize, Serialize};

/// The highest revision or version that an import may bring. It leaves room for more writes than any cluster can make.
pub(crate) const MAX_IMPORTED_REVISION: u64 = 1 << 62;

/// One step of an import.
///
/// An import begins in a store without keys, and lasts until its last page or until any other write. Its changes have no events,
/// so a page that changes anything discards the history, which tells every watcher to read the keys again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportPage {
    /// The entries to write. Their leases must exist.
    pub entries: Vec<Entry>,
    /// The keys to remove, which an interrupted import has left.
    pub removed: Vec<Blob>,
    /// The lowest revision that the store may have afterwards. It also reaches the revision of each entry.
    pub revision: u64,
    /// Whether the import ends with this page.
    pub is_last: bool,
}

impl ImportPage {
    /// The keys that the page changes.
    pub(in crate::kv) fn keys(&self) -> impl Iterator<Item = &Blob> {
        self.entries.iter().map(|entry| &entry.key).chain(&self.removed)
    }

    pub(in crate::kv) fn highest_revision(&self) -> u64 {
        self.entries.iter().map(|entry| entry.mod_revision).fold(self.revision, u64::max)
    }
}
