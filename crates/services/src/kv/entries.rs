use super::Entry;
use pbft_message::codec;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

/// An entry, looked at where it is: a value may be large, and is seldom what matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryView<'a> {
    pub value: &'a [u8],
    pub create_revision: u64,
    pub mod_revision: u64,
    pub version: u64,
}

/// Entries in the order of their keys. A map would hold each key a second time.
#[derive(Clone, Debug, Default)]
pub(super) struct Entries(BTreeSet<StoredEntry>);

/// An entry as its encoding: one piece of memory, shared by the store and its frozen states. Compared by its
/// key alone.
#[derive(Clone, Debug)]
pub(super) struct StoredEntry(Arc<[u8]>);

impl StoredEntry {
    pub(super) fn new(entry: &Entry) -> Self {
        Self(codec::encode(entry).into())
    }

    pub(super) fn encoding(&self) -> &[u8] {
        &self.0
    }

    /// The encoding begins with the key.
    pub(super) fn key(&self) -> &[u8] {
        split_length_prefixed(&self.0).0
    }

    /// Then come the value and four numbers of 8 bytes.
    pub(super) fn view(&self) -> EntryView<'_> {
        let (value, numbers) = split_length_prefixed(split_length_prefixed(&self.0).1);
        let (numbers, _) = numbers.as_chunks();
        let number = |index: usize| numbers.get(index).map_or(0, |bytes| u64::from_le_bytes(*bytes));
        EntryView { value, create_revision: number(0), mod_revision: number(1), version: number(2) }
    }

    /// A copy. Always one: what was encoded decodes.
    pub(super) fn entry(&self) -> Option<Entry> {
        codec::decode(&self.0).ok()
    }
}

/// Bytes after their length in 8 bytes, and what follows them.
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

    /// In the place of the one that has the key, which it gives back.
    pub(super) fn put(&mut self, entry: StoredEntry) -> Option<StoredEntry> {
        self.0.replace(entry)
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<StoredEntry> {
        self.0.take(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredEntry> {
        self.0.iter()
    }

    /// Those from a key on.
    pub(super) fn iter_from(&self, key: &[u8]) -> impl Iterator<Item = &StoredEntry> {
        self.0.range::<[u8], _>((Bound::Included(key), Bound::Unbounded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::Blob;

    fn stored(key: &str, version: u64) -> StoredEntry {
        let (key, value) = (Blob::from(key.as_bytes()), Blob::from(&b"value"[..]));
        StoredEntry::new(&Entry { key, value, create_revision: 2, mod_revision: 3, version, lease: 0 })
    }

    #[test]
    fn entries_are_found_by_their_keys_alone_and_in_their_order() {
        let entries = Entries(["b", "", "ab", "a"].map(|key| stored(key, 1)).into());
        let keys = |from: &str| entries.iter_from(from.as_bytes()).map(|entry| entry.key().to_vec()).collect::<Vec<_>>();
        assert_eq!(keys(""), [&b""[..], b"a", b"ab", b"b"]);
        assert_eq!(keys("aa"), [&b"ab"[..], b"b"]);
        assert!(stored("a", 1) == stored("a", 2) && stored("a", 1) < stored("aa", 1));
    }

    #[test]
    fn an_entry_is_looked_at_as_it_is() {
        let entries = Entries([stored("a", 7)].into());
        let view = EntryView { value: b"value", create_revision: 2, mod_revision: 3, version: 7 };
        assert_eq!(entries.get(b"a").map(StoredEntry::view), Some(view));
        assert!(entries.get(b"").is_none());
    }

    #[test]
    fn an_entry_takes_the_place_of_the_one_before() {
        let mut entries = Entries::default();
        (1..=2).for_each(|version| drop(entries.put(stored("a", version))));
        assert_eq!((entries.len(), entries.get(b"a").map(|entry| entry.view().version)), (1, Some(2)));
        entries.remove(b"a");
        assert!(entries.len() == 0 && entries.get(b"a").is_none());
    }
}
