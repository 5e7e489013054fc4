//! A replica's own account of its latest batches, with which operators find a service that is not deterministic.
//!
//! None of it is replicated state, and none of it decides anything.

use crate::{Blob, Blobs, ClientId, Outcome, SequenceNumber, codec};
use serde::{Deserialize, Serialize};

/// The service query that the executor answers with a list of [`BatchDigests`], oldest first.
pub const BATCHES_QUESTION: &[u8] = b"\xffpbft batch digests 1";

/// Short digests of what a replica computed for one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchDigests {
    /// The batch's sequence number.
    pub sequence: SequenceNumber,
    /// The digest of its results.
    pub results: u64,
    /// The digest of its writes. It is the same at all replicas if the service does not report them.
    pub writes: u64,
}

/// One execution of a batch. It holds the service's data, so it never leaves the replica's host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transcript {
    /// The batch's sequence number.
    pub sequence: SequenceNumber,
    /// The agreed time, in microseconds since 1970.
    pub time: u64,
    /// The requests, in order.
    pub requests: Vec<TranscriptRequest>,
    /// The encoded writes of each group of requests. [`writes`](Self::writes) decodes them.
    pub encoded_writes: Vec<Blob>,
    /// The number of later writes that were left out to limit the size.
    pub omitted_writes: u64,
}

/// A request in a [`Transcript`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TranscriptRequest {
    /// The client that signed it.
    pub client: ClientId,
    /// Its operations.
    pub operations: Blobs,
    /// Its outcome, or `None` if the batch's results were too large to reply with.
    pub outcome: Option<Outcome>,
}

impl Transcript {
    /// The keys that were written, in order, each with its new value or `None` for a deletion.
    pub fn writes(&self) -> impl Iterator<Item = (String, Option<String>)> {
        self.encoded_writes.iter().flat_map(|group| codec::decode::<Vec<(String, Option<String>)>>(group).unwrap_or_default())
    }
}
