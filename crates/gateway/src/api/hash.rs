//! Hash and HashKV, with which operators compare endpoints, and the check that they and snapshots cover the whole store.

use super::responses::{key_value, signed};
use super::{Api, turn};
use crate::errors::{EtcdError, gateway_error, to_status};
use crate::proto::{EmptyRequest, HashRequest, HashResponse};
use crc32c::{crc32c, crc32c_append};
use pbft_services::kv::{Entry, KeySet, Range};
use prost::Message;
use tonic::{Code, Status};

impl Api {
    pub async fn hash_store(&self, _: EmptyRequest) -> Result<HashResponse, Status> {
        Ok(HashResponse { compact_revision: 0, hash_revision: 0, ..self.hash_keys(HashRequest::default()).await? })
    }

    /// The checksum of all entries, as of one revision. It depends neither on the history nor on the
    /// secrets that this gateway holds.
    pub async fn hash_keys(&self, request: HashRequest) -> Result<HashResponse, Status> {
        let (readable, status) = tokio::try_join!(self.readable_keys(), self.store_status())?;
        let (_permit, status) = match self.common.scans.try_acquire() {
            Ok(permit) => (permit, status),
            // The revision may be compacted while this call waits for its turn.
            Err(_) => (turn(&self.common.scans).await?, self.store_status().await?),
        };
        self.check_whole_store(&readable).await?;
        let revision = match u64::try_from(request.revision) {
            Ok(0) | Err(_) => status.revision,
            Ok(revision) if revision > status.revision => return Err(EtcdError::FutureRevision.into()),
            Ok(revision) if revision < status.compacted => return Err(EtcdError::Compacted.into()),
            Ok(revision) => revision,
        };
        // Clients take 0 for a missing hash.
        let mut hash = crc32c(b"key");
        for keys in readable.intervals() {
            let mut scan = self.store.as_stored().scan(keys.clone(), revision);
            while let Some(entries) = scan.next().await.map_err(to_status)? {
                hash = append_page(hash, entries);
            }
        }
        let compact_revision = if status.compacted == 0 { -1 } else { signed(status.compacted) };
        Ok(HashResponse { header: self.header(status.revision), hash, compact_revision, hash_revision: signed(revision) })
    }

    /// Fails unless `readable` holds every key that the store has, and every key that an account may write.
    pub async fn check_whole_store(&self, readable: &KeySet) -> Result<(), Status> {
        if *readable == KeySet::all() || (self.covers_writers(readable).await? && self.covers_entries(readable).await?) {
            return Ok(());
        }
        let message = "a snapshot or hash covers the whole store, and this caller may read only a part: log in as a user who may \
                       read all keys, at a gateway whose account may too. The operators create such an account with \
                       `pbft account create backup --key FILE --read .. --post`";
        Err(gateway_error(Code::PermissionDenied, message))
    }

    async fn covers_writers(&self, readable: &KeySet) -> Result<bool, Status> {
        let accounts = self.store.policy().await.map_err(to_status)?.policy.accounts;
        Ok(accounts.iter().flat_map(|account| account.write.intervals()).all(|keys| readable.covers(keys)))
    }

    /// A key stays when the right to write it is revoked, so only a count shows that no key lies elsewhere.
    async fn covers_entries(&self, readable: &KeySet) -> Result<bool, Status> {
        let status = self.store_status().await?;
        let mut count = 0_u64;
        for keys in readable.intervals() {
            let range = Range { count_only: true, revision: status.revision, ..Range::new(keys.clone().into_range()) };
            count = count.saturating_add(self.store.range(range).await.map_err(to_status)?.count);
        }
        Ok(count == status.keys)
    }
}

/// Encodes the whole page first, which saves an allocation and a call of the checksum for each entry.
fn append_page(hash: u32, entries: Vec<Entry>) -> u32 {
    let mut encoded = Vec::new();
    for entry in entries {
        // A vector always has room.
        _ = key_value(entry).encode_length_delimited(&mut encoded);
    }
    crc32c_append(hash, &encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_does_not_depend_on_where_the_pages_end() {
        let entry = |key: u8| Entry {
            key: vec![key].into(),
            value: vec![7].into(),
            create_revision: 2,
            mod_revision: 3,
            version: 4,
            lease: 0,
        };
        let encoded = |key| [12, 0x0a, 1, key, 0x10, 2, 0x18, 3, 0x20, 4, 0x2a, 1, 7];
        let expected = crc32c_append(9, &[encoded(1), encoded(2)].concat());
        assert_eq!(append_page(9, vec![entry(1), entry(2)]), expected);
        assert_eq!(append_page(append_page(9, vec![entry(1)]), vec![entry(2)]), expected);
    }
}
