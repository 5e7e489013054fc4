//! An entry of the store, as clients see it.

use pbft_message::Blob;
use serde::{Deserialize, Serialize};

/// A key with its value and metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The key.
    pub key: Blob,
    /// The value.
    pub value: Blob,
    /// The revision that created the key, or recreated it after a deletion.
    pub create_revision: u64,
    /// The revision that last changed the key.
    pub mod_revision: u64,
    /// The number of puts since the key was created, starting at 1.
    pub version: u64,
    /// The lease whose end deletes the key, or 0.
    pub lease: u64,
}

impl Entry {
    /// The size of its encoding, in bytes.
    pub(super) fn size(&self) -> usize {
        const FIXED: usize = 6 * size_of::<u64>();
        FIXED.saturating_add(self.key.len()).saturating_add(self.value.len())
    }
}
