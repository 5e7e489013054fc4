//! Reads a prefix of an etcd snapshot in pages.
//!
//! The file is a log by revision, so the reader first indexes the last record of each key. Only the keys stay in memory.

use super::outcome::ImportError;
use super::users::Users;
use crate::database::{KEYS, LEASES, Location, META, ROLES, Reader, SCHEDULED_COMPACTION, USERS, decode_revision};
use crate::proto::{KeyValue, StoredLease};
use prost::Message;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A page ends once it has this size.
const PAGE_BYTES: usize = 4 << 20;

pub struct SnapshotFile {
    path: PathBuf,
    reader: Reader,
    /// The keys that are still to be read.
    unread: BTreeMap<Vec<u8>, Location>,
    /// The snapshot's revision, and its number of keys under the prefix.
    pub snapshot: (u64, u64),
    /// The granted time to live of each lease.
    pub leases: BTreeMap<i64, u64>,
    pub users: Users,
}

impl SnapshotFile {
    pub fn open(path: &Path, prefix: &[u8]) -> Result<Self, ImportError> {
        Self::index(path, prefix).map_err(|source| ImportError::Snapshot { path: path.to_owned(), source })
    }

    fn index(path: &Path, prefix: &[u8]) -> io::Result<Self> {
        let (reader, mut unread, mut revision) = (Reader::open(path)?, BTreeMap::new(), 1_u64);
        reader.for_each(KEYS, |position, entry, location| {
            let (changed, is_deletion) = decode_revision(position).ok_or_else(malformed)?;
            revision = revision.max(changed);
            match KeyValue::decode(entry).map_err(|_| malformed())?.key.to_vec() {
                // A restore with --bump-revision leaves an empty record, which only raises the revision.
                key if key.is_empty() => {}
                key if is_deletion => _ = unread.remove(&key),
                key if key.starts_with(prefix) => _ = unread.insert(key, location),
                _ => {}
            }
            Ok(())
        })?;
        reader.for_each(META, |name, value, _| {
            let compacted = decode_revision(value).filter(|_| name == SCHEDULED_COMPACTION.as_bytes());
            revision = revision.max(compacted.map_or(0, |(compacted, _)| compacted));
            Ok(())
        })?;
        let leases = decode_all(&reader, LEASES)?.into_iter().map(|StoredLease { id, ttl }| (id, ttl.unsigned_abs())).collect();
        let users = Users { roles: decode_all(&reader, ROLES)?, users: decode_all(&reader, USERS)? };
        Ok(Self { path: path.to_owned(), reader, snapshot: (revision, unread.len() as u64), unread, leases, users })
    }

    pub fn next_page(&mut self) -> Result<Option<Vec<KeyValue>>, ImportError> {
        let (mut page, mut bytes) = (Vec::new(), 0_usize);
        while bytes < PAGE_BYTES
            && let Some((_, location)) = self.unread.pop_first()
        {
            let entry = self.reader.read(location).and_then(|entry| KeyValue::decode(&*entry).map_err(|_| malformed()));
            let mut entry = entry.map_err(|source| ImportError::Snapshot { path: self.path.clone(), source })?;
            bytes = bytes.saturating_add(entry.encoded_len());
            // As in etcd, a key whose lease the file lacks is permanent.
            if !self.leases.contains_key(&entry.lease) {
                entry.lease = 0;
            }
            page.push(entry);
        }
        Ok(Some(page).filter(|page| !page.is_empty()))
    }
}

fn decode_all<T: Message + Default>(reader: &Reader, bucket: &str) -> io::Result<Vec<T>> {
    let mut all = Vec::new();
    reader.for_each(bucket, |_, value, _| T::decode(value).map(|one| all.push(one)).map_err(|_| malformed()))?;
    Ok(all)
}

fn malformed() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it has a record that is not etcd's: save or copy it again")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Layout, Record, write_database};

    #[test]
    fn a_key_whose_lease_the_snapshot_lacks_becomes_permanent_and_an_empty_record_is_no_key() {
        let entry = |key: &'static str, lease| KeyValue { key: key.into(), mod_revision: 2, lease, ..KeyValue::default() };
        let record = |entry: KeyValue| Ok(Record { revision: 2, is_deletion: false, entry: entry.encode_to_vec() });
        let records = || [entry("held", 7), entry("orphan", 8), KeyValue::default()].into_iter().map(record);
        let (leases, mut file) = (BTreeMap::from([(7, 600)]), tempfile::NamedTempFile::new().unwrap());
        let layout = write_database(&mut io::sink(), Layout::default(), 2, records(), &leases).unwrap();
        write_database(&mut file, layout, 2, records(), &leases).unwrap();
        let page = SnapshotFile::open(file.path(), b"").unwrap().next_page().unwrap();
        assert_eq!(page, Some(vec![entry("held", 7), entry("orphan", 0)]));
    }
}
