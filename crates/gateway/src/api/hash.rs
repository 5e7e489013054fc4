//! Hash and HashKV, with which operators compare endpoints.

use super::Api;
use super::responses::{key_value, signed};
use crate::errors::{EtcdError, to_status};
use crate::proto::{EmptyRequest, HashRequest, HashResponse};
use crc32c::{crc32c, crc32c_append};
use prost::Message;
use tonic::Status;

impl Api {
    pub async fn hash_store(&self, _: EmptyRequest) -> Result<HashResponse, Status> {
        Ok(HashResponse { compact_revision: 0, ..self.hash_keys(HashRequest::default()).await? })
    }

    /// The checksum of the entries that the caller may read, as of one revision. It depends neither on the history nor on the
    /// secrets that this gateway holds.
    pub async fn hash_keys(&self, request: HashRequest) -> Result<HashResponse, Status> {
        let (_permit, readable) = self.begin_scan().await?;
        let status = self.store_status().await?;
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
                let encoded = entries.into_iter().map(|entry| key_value(entry).encode_length_delimited_to_vec());
                hash = encoded.fold(hash, |hash, entry| crc32c_append(hash, &entry));
            }
        }
        let compact_revision = if status.compacted == 0 { -1 } else { signed(status.compacted) };
        Ok(HashResponse { header: self.header(status.revision), hash, compact_revision })
    }
}
