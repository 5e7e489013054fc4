//! The command that seals an existing value with its range's current secret (R38).

use crate::kv::{SealedFormat, SealedRange, SecretId};
use pbft_message::Blob;
use serde::{Deserialize, Serialize};

/// A write that replaces an [outdated](SealedRange::is_outdated) value by its sealed form. The key keeps its lease, and stays charged to
/// the same account. The sender becomes its author, because the store cannot check that the contents are the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reseal {
    /// The key.
    pub key: Blob,
    /// The revision of the value to replace. If the key has changed since, the command has no effect.
    pub mod_revision: u64,
    /// The sealed value.
    pub value: Blob,
}

impl SealedRange {
    /// Whether a value of this range is plain, has an earlier secret, or has a format before `newest`. An empty value is never sealed.
    pub fn is_outdated(&self, value: &[u8], newest: SealedFormat) -> bool {
        let is_current = SecretId::of_value(value) == Some(self.secret) && SealedFormat::of_value(value) >= Some(newest);
        !value.is_empty() && !is_current
    }
}
