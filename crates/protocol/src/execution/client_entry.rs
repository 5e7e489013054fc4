//! One client's entry in the client table: its keys, its role and its recent requests (R8).

use pbft_crypto::Digest;
use pbft_message::{Blobs, ClientId, ClientStatus, Outcome, RequestRefusal, SequenceNumber, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of chunks in the client table. Each holds one bucket of clients.
pub(crate) const CLIENT_CHUNKS: u32 = 1024;
/// The memory overhead charged for each result, even an empty one.
const RESULT_OVERHEAD: usize = 32;

pub(super) type Requests = BTreeMap<Timestamp, Remembered>;

pub(super) type Bucket = BTreeMap<ClientId, Entry>;

/// A client's status and its recent requests.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub status: ClientStatus,
    pub requests: Arc<Requests>,
}

/// The record of an executed request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remembered {
    /// The request's digest.
    pub(crate) request: Digest,
    /// The sequence number at which it was ordered.
    pub(crate) sequence: SequenceNumber,
    /// Its index in the batch.
    pub(crate) index: u32,
    /// One result per operation, or `None` while it is queued (R40) and after eviction. A request has at least one operation, so an empty list marks a write by
    /// a read-only client, which was refused for good.
    pub(crate) results: Option<Blobs>,
}

impl Remembered {
    /// The empty result list that marks a refused write by a read-only client (R8).
    pub(super) fn refused() -> Blobs {
        Blobs::new::<Vec<u8>>(&[])
    }

    /// The outcome to report in a reply.
    pub(crate) fn outcome(&self) -> Outcome {
        match &self.results {
            None => Outcome::ExecutedResultGone,
            Some(results) if results.is_empty() => Outcome::Refused(RequestRefusal::ReadOnly),
            Some(results) => Outcome::Executed(results.clone()),
        }
    }

    /// The size charged to the result cache, or `None` if there are no results to evict.
    pub(super) fn cached_bytes(&self) -> Option<usize> {
        self.results.as_ref().filter(|results| !results.is_empty()).map(size_of_results)
    }

    pub(super) fn position(&self) -> (SequenceNumber, u32) {
        (self.sequence, self.index)
    }
}

impl Entry {
    pub(super) const fn is_authorised(&self) -> bool {
        !matches!(self.status, ClientStatus::Revoked)
    }

    /// A replica's entry names its signing key as its transport key, which no client's may.
    pub(super) fn is_replica(&self, client: ClientId) -> bool {
        self.status.transport_key() == Some(client.0)
    }
}

/// The size of results for the purpose of byte limits, overhead included.
pub(super) fn size_of_results(results: &Blobs) -> usize {
    results.each().fold(0, |sum: usize, result| sum.saturating_add(result.len()).saturating_add(RESULT_OVERHEAD))
}

/// The index of a client's bucket, from the first two bytes of its key, which are effectively random.
pub(super) fn bucket_of(client: ClientId) -> u32 {
    let [first, second, ..] = *client.0.as_bytes();
    u32::from(u16::from_le_bytes([first, second])) % CLIENT_CHUNKS
}
