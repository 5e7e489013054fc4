//! Reads a prefix of an etcd snapshot in pages.
//!
//! The file is a log by revision, so the reader first indexes the last record of each key. Only the keys stay in memory.

use super::outcome::ImportError;
use crate::database::{
    AUTH, AUTH_ENABLED, CONSISTENT_INDEX, KEYS, LEASES, Location, META, OWN, PROTECTION, ROLES, Reader, SCHEDULED_COMPACTION,
    USERS, Users, decode_revision,
};
use crate::protection::Protection;
use crate::proto::{KeyValue, StoredLease};
use pbft_message::codec;
use prost::Message;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A page ends once it has this size.
const PAGE_BYTES: usize = 4 << 20;

pub struct SnapshotFile {
    path: PathBuf,
    reader: Reader,
    /// The places of the entries, in the order of their keys, and the number of those that have been read.
    entries: Vec<Location>,
    read: usize,
    /// The snapshot's revision, and its number of keys under the prefix.
    pub snapshot: (u64, u64),
    /// The granted time to live of each lease.
    pub leases: BTreeMap<i64, u64>,
    pub users: Users,
    /// `None` if a gateway of an earlier release has written the file.
    pub protection: Option<Protection>,
}

impl SnapshotFile {
    pub fn open(path: &Path, prefix: &[u8]) -> Result<Self, ImportError> {
        Self::index(path, prefix).map_err(|source| ImportError::Snapshot { path: path.to_owned(), source })
    }

    fn index(path: &Path, prefix: &[u8]) -> io::Result<Self> {
        let (reader, mut latest, mut revision) = (Reader::open(path)?, BTreeMap::new(), 1_u64);
        reader.for_each(KEYS, |position, entry, location| {
            let (changed, is_deletion) = decode_revision(position).ok_or_else(malformed)?;
            revision = revision.max(changed);
            match KeyValue::decode(entry).map_err(|_| malformed())?.key.to_vec() {
                // A restore with --bump-revision leaves an empty record, which only raises the revision.
                key if key.is_empty() => {}
                key if is_deletion => _ = latest.remove(&key),
                key if key.starts_with(prefix) => _ = latest.insert(key, location),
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
        let protection = read_protection(&reader)?;
        let entries: Vec<Location> = latest.into_values().collect();
        let snapshot = (revision, entries.len() as u64);
        Ok(Self { path: path.to_owned(), reader, entries, read: 0, snapshot, leases, users, protection })
    }

    pub const fn rewind(&mut self) {
        self.read = 0;
    }

    pub fn next_page(&mut self) -> Result<Option<Vec<KeyValue>>, ImportError> {
        let (mut page, mut bytes) = (Vec::new(), 0_usize);
        while bytes < PAGE_BYTES
            && let Some(location) = self.entries.get(self.read).copied()
        {
            self.read = self.read.saturating_add(1);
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

/// The protection that a gateway has recorded, or else that of etcd's passwords.
fn read_protection(reader: &Reader) -> io::Result<Option<Protection>> {
    let mut needs_login = false;
    reader.for_each(AUTH, |name, value, _| {
        needs_login |= name == AUTH_ENABLED.as_bytes() && value == [1];
        Ok(())
    })?;
    let mut protection = None;
    reader.for_each(META, |name, _, _| {
        if name == CONSISTENT_INDEX.as_bytes() {
            protection = Some(Protection::of_etcd(false));
        }
        Ok(())
    })?;
    reader.for_each(OWN, |name, value, _| {
        if name != PROTECTION.as_bytes() {
            return Err(io::Error::new(ErrorKind::InvalidData, "a later release has written it: import it with that release"));
        }
        protection = Some(codec::decode(value).map_err(|_| malformed())?);
        Ok(())
    })?;
    let Some(mut protection) = protection else { return Ok(None) };
    // An etcd that was restored from a gateway's snapshot keeps the record, and may have enabled authentication since.
    if needs_login && !protection.has_logins() {
        protection = Protection { guards: protection.guards, sealed: protection.sealed, ..Protection::of_etcd(true) };
    }
    Ok(Some(protection))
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
    use crate::database::{Contents, Layout, Record, write_database};

    #[test]
    fn a_key_whose_lease_the_snapshot_lacks_becomes_permanent_and_an_empty_record_is_no_key() {
        let entry = |key: &'static str, lease| KeyValue { key: key.into(), mod_revision: 2, lease, ..KeyValue::default() };
        let record = |entry: KeyValue| Ok(Record { revision: 2, is_deletion: false, entry: entry.encode_to_vec() });
        let records = || [entry("held", 7), entry("orphan", 8), KeyValue::default()].into_iter().map(record);
        let leases = BTreeMap::from([(7, 600)]);
        let contents = Contents { revision: 2, leases, users: Users::default(), protection: Protection::of_etcd(false) };
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let layout = write_database(&mut io::sink(), Layout::default(), records(), &contents).unwrap();
        write_database(&mut file, layout, records(), &contents).unwrap();
        let page = SnapshotFile::open(file.path(), b"").unwrap().next_page().unwrap();
        assert_eq!(page, Some(vec![entry("held", 7), entry("orphan", 0)]));

        // etcd holds this lock while it runs.
        file.as_file().lock().unwrap();
        let refusal = SnapshotFile::open(file.path(), b"").err().unwrap();
        assert!(refusal.to_string().contains("etcd is using it"), "{refusal}");
    }

    #[test]
    fn the_protection_of_a_file_is_unknown_unless_etcd_or_a_current_gateway_has_written_it() {
        let protection_of = |bytes: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            // A database without a hash, as a member has it.
            std::fs::write(&file, &bytes[..bytes.len() / 4096 * 4096]).unwrap();
            SnapshotFile::open(file.path(), b"").unwrap().protection
        };
        let protection = Protection::of_etcd(true);
        let contents = Contents { revision: 1, leases: BTreeMap::new(), users: Users::default(), protection: protection.clone() };
        let mut bytes = Vec::new();
        let layout = write_database(&mut io::sink(), Layout::default(), std::iter::empty(), &contents).unwrap();
        write_database(&mut bytes, layout, std::iter::empty(), &contents).unwrap();
        assert_eq!(protection_of(&bytes), Some(protection));

        // An earlier release wrote no such bucket.
        let name = bytes.windows(OWN.len()).position(|window| window == OWN.as_bytes()).unwrap();
        bytes[name + 3] = b'u';
        assert_eq!(protection_of(&bytes), None);
    }
}
