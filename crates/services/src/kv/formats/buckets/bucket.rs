//! Buckets. Each holds a share of the store's entries and is encoded as one snapshot chunk.

use crate::kv::Entry;
use crate::kv::entries::{Entries, StoredEntry};
use crate::kv::formats::buckets::placement::bucket_of;
use pbft_invariant::deduct;
use pbft_message::{Blob, codec};

/// The entries of one bucket, by key.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Bucket {
    entries: Entries,
    /// The size of its encoding.
    bytes: u64,
}

impl Bucket {
    pub fn get(&self, key: &[u8]) -> Option<&StoredEntry> {
        self.entries.get(key)
    }

    /// Inserts or replaces an entry. Returns the one that it replaces.
    pub fn put(&mut self, entry: StoredEntry) -> Option<StoredEntry> {
        self.bytes = self.bytes.saturating_add(framed_size(&entry));
        let replaced = self.entries.put(entry);
        deduct(&mut self.bytes, replaced.as_ref().map_or(0, framed_size));
        replaced
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<StoredEntry> {
        let removed = self.entries.remove(key);
        deduct(&mut self.bytes, removed.as_ref().map_or(0, framed_size));
        removed
    }

    pub fn entries(&self) -> impl Iterator<Item = &StoredEntry> {
        self.entries.iter()
    }

    /// The size of its encoding.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Encodes the entries in key order, each with an 8-byte length prefix.
    ///
    /// The entries are not encoded as one list, because a client can choose colliding keys and grow a bucket beyond the codec's
    /// size limit.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(usize::try_from(self.bytes).unwrap_or(0));
        for entry in self.entries() {
            bytes.extend_from_slice(&(entry.encoding().len() as u64).to_le_bytes());
            bytes.extend_from_slice(entry.encoding());
        }
        bytes
    }

    /// Decodes and validates a bucket of a store at `revision`. In version 1, `place` is its number and the count of buckets.
    pub fn decode(mut bytes: &[u8], place: Option<(u32, u32)>, revision: u64) -> Result<Self, String> {
        let mut bucket = Self::default();
        let mut last = Blob::default();
        while !bytes.is_empty() {
            let (entry, rest) = decode_entry(bytes)?;
            bytes = rest;
            check_entry(&entry, place, revision)?;
            if entry.key <= last {
                return Err("the keys are not in ascending order".to_owned());
            }
            bucket.put(StoredEntry::new(&entry));
            last = entry.key;
        }
        Ok(bucket)
    }
}

/// The size of an entry in a bucket's encoding, including its length prefix.
pub(in crate::kv) fn framed_size(entry: &StoredEntry) -> u64 {
    (entry.encoding().len() as u64).saturating_add(8)
}

/// Decodes the first entry and returns it with the remaining bytes.
fn decode_entry(bytes: &[u8]) -> Result<(Entry, &[u8]), String> {
    let truncated = || "the bucket ends in the middle of an entry".to_owned();
    let (length, rest) = bytes.split_first_chunk::<8>().ok_or_else(truncated)?;
    let length = usize::try_from(u64::from_le_bytes(*length)).map_err(|_| truncated())?;
    let (encoding, rest) = rest.split_at_checked(length).ok_or_else(truncated)?;
    let entry = codec::decode(encoding).map_err(|error| format!("an entry has a {error}"))?;
    Ok((entry, rest))
}

fn check_entry(entry: &Entry, place: Option<(u32, u32)>, revision: u64) -> Result<(), String> {
    if let Some((number, expected)) = place.map(|(number, count)| (number, bucket_of(&entry.key, count)))
        && expected != number
    {
        return Err(format!("a key belongs in bucket {expected}, not {number}"));
    }
    let ordered = 0 < entry.create_revision && entry.create_revision <= entry.mod_revision && entry.mod_revision <= revision;
    if !ordered || entry.version == 0 {
        return Err(format!("an entry's revisions are impossible in a store of revision {revision}"));
    }
    Ok(())
}
