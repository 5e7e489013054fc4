//! The in-memory form of entries: shared encoded bytes, and an ordered set of them.

use super::Entry;
use super::bounds::Bounds;
use pbft_message::{Blob, codec};
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The fields of an entry apart from its key and value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Metadata {
    pub create_revision: u64,
    pub mod_revision: u64,
    pub version: u64,
    pub lease: u64,
}

impl Metadata {
    /// Reads the four 8-byte integers with which an entry's encoding ends.
    pub fn decode(bytes: &[u8]) -> Self {
        let (numbers, _) = bytes.as_chunks();
        let number = |index: usize| numbers.get(index).map_or(0, |bytes| u64::from_le_bytes(*bytes));
        Self { create_revision: number(0), mod_revision: number(1), version: number(2), lease: number(3) }
    }
}

/// The size of the encoded [`Metadata`].
pub(super) const METADATA_BYTES: usize = 32;
/// The size of an entry's encoding without its key and value: their lengths, and the metadata.
pub(super) const ENTRY_FIXED_BYTES: usize = 48;

/// A set of entries ordered by key. A map would store each key twice.
#[derive(Clone, Debug, Default)]
pub(super) struct Entries(BTreeSet<StoredEntry>);

/// An encoded entry in one allocation, shared by the store and its snapshots. Entries compare by key only.
#[derive(Clone, Debug)]
pub(super) struct StoredEntry(Arc<[u8]>);

impl StoredEntry {
    pub(super) fn new(entry: &Entry) -> Self {
        let Entry { key, value, create_revision, mod_revision, version, lease } = entry;
        Self::from_parts(key, value, &codec::encode(&(create_revision, mod_revision, version, lease)))
    }

    pub(super) fn encoding(&self) -> &[u8] {
        &self.0
    }

    /// The key, which is the encoding's first field.
    pub(super) fn key(&self) -> &[u8] {
        split_length_prefixed(&self.0).0
    }

    /// Builds an entry from its key, its value and its [encoded metadata](Self::encoded_metadata).
    pub(super) fn from_parts(key: &[u8], value: &[u8], metadata: &[u8]) -> Self {
        let length = |field: &[u8]| (field.len() as u64).to_le_bytes();
        let fields = [&length(key), key, &length(value), value, metadata];
        // Converting a vector would copy a large value a second time.
        let mut encoding: Arc<[u8]> = std::iter::repeat_n(0, fields.iter().map(|field| field.len()).sum()).collect();
        let mut rest = Arc::make_mut(&mut encoding);
        for field in fields {
            rest.split_off_mut(..field.len()).into_iter().for_each(|place| place.copy_from_slice(field));
        }
        Self(encoding)
    }

    /// The same entry with another value.
    pub(super) fn with_value(&self, value: &[u8]) -> Self {
        Self::from_parts(self.key(), value, self.encoded_metadata())
    }

    pub(super) fn value(&self) -> &[u8] {
        split_length_prefixed(split_length_prefixed(&self.0).1).0
    }

    pub(super) fn encoded_metadata(&self) -> &[u8] {
        split_length_prefixed(split_length_prefixed(&self.0).1).1
    }

    pub(super) fn metadata(&self) -> Metadata {
        Metadata::decode(self.encoded_metadata())
    }

    /// An owned copy.
    pub(super) fn to_entry(&self) -> Entry {
        Entry { value: self.value().into(), ..self.to_entry_without_value() }
    }

    /// An owned copy with an empty value.
    pub(super) fn to_entry_without_value(&self) -> Entry {
        let Metadata { create_revision, mod_revision, version, lease } = self.metadata();
        Entry { key: self.key().into(), value: Blob::default(), create_revision, mod_revision, version, lease }
    }
}

/// Splits off a byte string with an 8-byte length prefix. Returns the string and the remaining bytes.
fn split_length_prefixed(encoding: &[u8]) -> (&[u8], &[u8]) {
    let (length, rest) = encoding.split_first_chunk().unwrap_or((&[0; 8], &[]));
    let length = usize::try_from(u64::from_le_bytes(*length)).unwrap_or(usize::MAX);
    rest.split_at_checked(length).unwrap_or_default()
}

impl Borrow<[u8]> for StoredEntry {
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl Ord for StoredEntry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl PartialOrd for StoredEntry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Eq for StoredEntry {}

impl PartialEq for StoredEntry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&StoredEntry> {
        self.0.get(key)
    }

    /// Inserts an entry and returns the one that it replaces, if any.
    pub(super) fn put(&mut self, entry: StoredEntry) -> Option<StoredEntry> {
        self.0.replace(entry)
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<StoredEntry> {
        self.0.take(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredEntry> {
        self.0.iter()
    }

    pub(super) fn range<'a>(&'a self, bounds: &Bounds<'_>) -> impl Iterator<Item = &'a StoredEntry> + use<'a> {
        self.0.range::<[u8], _>(bounds.as_range())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::RangeEnd;

    fn stored(key: &str, version: u64) -> StoredEntry {
        let (key, value) = (Blob::from(key.as_bytes()), Blob::from(&b"value"[..]));
        StoredEntry::new(&Entry { key, value, create_revision: 2, mod_revision: 3, version, lease: 0 })
    }

    #[test]
    fn entries_are_ordered_and_compared_by_key_only() {
        let entries = Entries(["b", "", "ab", "a"].map(|key| stored(key, 1)).into());
        let keys = |from: &str| {
            entries.range(&Bounds::new(from.as_bytes(), &RangeEnd::Last)).map(|entry| entry.key().to_vec()).collect::<Vec<_>>()
        };
        assert_eq!(keys(""), [&b""[..], b"a", b"ab", b"b"]);
        assert_eq!(keys("aa"), [&b"ab"[..], b"b"]);
        assert!(stored("a", 1) == stored("a", 2) && stored("a", 1) < stored("aa", 1));
    }

    #[test]
    fn the_parts_of_an_entry_are_its_encoded_fields() {
        let entry = stored("a", 7);
        let metadata = Metadata { create_revision: 2, mod_revision: 3, version: 7, lease: 0 };
        assert_eq!((entry.value(), entry.metadata(), entry.encoding().len()), (&b"value"[..], metadata, ENTRY_FIXED_BYTES + 6));
        assert_eq!(codec::encode(&entry.to_entry()), entry.encoding());
    }

    #[test]
    fn put_replaces_the_entry_with_the_same_key() {
        let mut entries = Entries::default();
        (1..=2).for_each(|version| drop(entries.put(stored("a", version))));
        assert_eq!((entries.len(), entries.get(b"a").map(|entry| entry.metadata().version)), (1, Some(2)));
        entries.remove(b"a");
        assert!(entries.len() == 0 && entries.get(b"a").is_none());
    }
}
