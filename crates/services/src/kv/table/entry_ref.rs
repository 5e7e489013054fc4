//! The result of a lookup, whose value may still be on disk.

use super::map_table::{MapEntry, OwnChunk};
use crate::kv::Entry;
use crate::kv::access::{AccountId, DEFAULT_ID};
use crate::kv::entries::{ENTRY_FIXED_BYTES, Metadata, StoredEntry};
use crate::kv::history::{ChunkEntry, Previous};
use crate::kv::work::Task;
use pbft_chunkmap::Bytes;
use pbft_message::Blob;
use std::borrow::Cow;

/// An entry that was found. Only the methods that return its value may read from the disk.
#[derive(Clone, Debug)]
#[allow(clippy::enum_variant_names, reason = "each variant names a place")]
pub(in crate::kv) enum EntryRef<'a> {
    InMemory(&'a StoredEntry),
    InMap(MapEntry<'a>),
    InHistory(&'a ChunkEntry),
}

impl<'a> EntryRef<'a> {
    pub fn key(&self) -> &[u8] {
        match self {
            Self::InMemory(entry) => entry.key(),
            Self::InMap(entry) => entry.key(),
            Self::InHistory(entry) => entry.without_value.key(),
        }
    }

    pub fn metadata(&self) -> Metadata {
        match self {
            Self::InMemory(entry) => entry.metadata(),
            Self::InMap(entry) => Metadata::decode(entry.encoded_metadata()),
            Self::InHistory(entry) => entry.without_value.metadata(),
        }
    }

    pub fn value_len(&self) -> usize {
        match self {
            Self::InMemory(entry) => entry.value().len(),
            Self::InMap(entry) => entry.value_len(),
            Self::InHistory(entry) => entry.value_len(),
        }
    }

    /// The size of the entry in a result.
    pub fn encoded_len(&self) -> usize {
        self.key().len().saturating_add(self.value_len()).saturating_add(ENTRY_FIXED_BYTES)
    }

    /// The work of reading the value.
    pub fn loading(&self) -> Task {
        Task::Load(self.value_len())
    }

    pub fn value(&self) -> Cow<'a, [u8]> {
        match self {
            Self::InMemory(entry) => entry.value().into(),
            Self::InMap(entry) => Vec::from(entry.value()).into(),
            Self::InHistory(entry) => Vec::from(entry.value()).into(),
        }
    }

    /// The whole entry, which no longer borrows the store.
    pub fn load(&self) -> StoredEntry {
        match self {
            Self::InMemory(entry) => (*entry).clone(),
            Self::InMap(entry) => StoredEntry::from_parts(entry.key(), &entry.value(), entry.encoded_metadata()),
            Self::InHistory(entry) => entry.without_value.with_value(&entry.value()),
        }
    }

    /// The whole entry for a result. Its value may share the memory of a whole chunk, so do not keep it.
    pub fn to_entry(&self) -> Entry {
        let Self::InMap(entry) = self else { return self.load().to_entry() };
        let Metadata { create_revision, mod_revision, version, lease } = self.metadata();
        Entry { key: entry.key().into(), value: Blob(entry.value()), create_revision, mod_revision, version, lease }
    }

    /// Appends the encoding of [`to_entry`](Self::to_entry), without building that entry.
    pub fn encode_into(&self, output: &mut Vec<u8>) {
        let Self::InMap(entry) = self else { return output.extend_from_slice(self.load().encoding()) };
        let value = entry.value();
        for field in [entry.key(), &*value] {
            output.extend_from_slice(&(field.len() as u64).to_le_bytes());
            output.extend_from_slice(field);
        }
        output.extend_from_slice(entry.encoded_metadata());
    }

    /// Like [`load`](Self::load), with the encoded stamp of a current entry.
    pub fn load_with_stamp(&self) -> (StoredEntry, Bytes) {
        let Self::InMap(entry) = self else { return (self.load(), Bytes::new()) };
        let (value, stamp) = entry.read();
        (StoredEntry::from_parts(entry.key(), &value, entry.encoded_metadata()), stamp)
    }

    /// The chunk of a current entry, if it holds nothing else.
    pub fn own_chunk(&self) -> Option<OwnChunk> {
        if let Self::InMap(entry) = self { entry.own_chunk() } else { None }
    }

    /// The account whose quota a current entry counts against.
    pub fn account(&self) -> AccountId {
        if let Self::InMap(entry) = self { entry.account() } else { DEFAULT_ID }
    }

    /// Like [`load`](Self::load), for a caller that ignores the value.
    pub fn load_metadata(&self) -> StoredEntry {
        match self {
            Self::InMemory(entry) => (*entry).clone(),
            Self::InMap(entry) => StoredEntry::from_parts(entry.key(), &[], entry.encoded_metadata()),
            Self::InHistory(entry) => entry.without_value.clone(),
        }
    }
}

/// Merges two ascending sequences of entries that have no key in common.
pub(in crate::kv) fn merge_by_key<'a>(
    left: impl Iterator<Item = EntryRef<'a>>,
    right: impl Iterator<Item = EntryRef<'a>>,
) -> impl Iterator<Item = EntryRef<'a>> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || match (left.peek(), right.peek()) {
        (Some(first), Some(second)) if second.key() < first.key() => right.next(),
        (Some(_), _) => left.next(),
        (None, _) => right.next(),
    })
}

impl Previous {
    pub fn as_entry(&self) -> EntryRef<'_> {
        match self {
            Self::InMemory(entry) => EntryRef::InMemory(entry),
            Self::InChunk(entry) => EntryRef::InHistory(entry),
        }
    }
}
