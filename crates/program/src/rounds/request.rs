//! A request that waits in the queue, with the results that it has so far.

use pbft_crypto::Digest;
use pbft_message::call::{MIN_RESULT_BYTES, RESULT_TOO_LARGE, as_read_only, refusal};
use pbft_message::{Blob, Blobs, ClientId, Request, Timestamp};
use pbft_protocol::service::Finished;
use serde::{Deserialize, Serialize};

/// The bytes that a request counts for in the queue, in addition to its operations.
const OVERHEAD_BYTES: usize = 256;

/// The two kinds of call. A round has only one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Execute,
    Read,
}

/// The kind and the text of an operation that is for the program.
pub(crate) fn as_call(operation: &[u8]) -> Option<(Kind, &str)> {
    let (kind, bytes) = as_read_only(operation).map_or((Kind::Execute, operation), |rest| (Kind::Read, rest));
    Some((kind, str::from_utf8(bytes).ok()?))
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueuedRequest {
    pub client: ClientId,
    pub timestamp: Timestamp,
    digest: Digest,
    operations: Blobs,
    results: Vec<Blob>,
    /// The bytes for results that are neither used nor reserved. Each operation has room reserved for [`RESULT_TOO_LARGE`], because a
    /// refusal that was cut off could pass for a success.
    spare_bytes: usize,
    /// The bytes of the results from before its first call.
    early_bytes: usize,
    /// The time for which it has kept other requests from starting.
    pub held_micros: u64,
}

impl QueuedRequest {
    pub fn new(request: &Request, digest: Digest, max_result_bytes: usize) -> Self {
        // A copy does not keep the whole batch in memory.
        let operations = Blobs::new(&Vec::from_iter(request.operations.each()));
        let spare_bytes = max_result_bytes.saturating_sub(MIN_RESULT_BYTES.saturating_mul(operations.len()));
        let Request { client, timestamp, .. } = *request;
        Self { client, timestamp, digest, operations, results: Vec::new(), spare_bytes, early_bytes: 0, held_micros: 0 }
    }

    /// The bytes that it counts for in the queue.
    pub fn size(&self) -> usize {
        pbft_message::codec::encoded_size(&self.operations).saturating_add(self.early_bytes).saturating_add(OVERHEAD_BYTES)
    }

    /// The number of operations without a result.
    pub fn remaining(&self) -> usize {
        self.operations.len().saturating_sub(self.results.len())
    }

    /// The next operations, up to one that is no call.
    pub fn next_calls(&self) -> impl Iterator<Item = (Kind, &str)> {
        self.operations.each().skip(self.results.len()).map_while(as_call)
    }

    /// Gives the next operations their results, up to a call. `run` gets each with the room for its result.
    pub fn run_until_call(&mut self, mut run: impl FnMut(&[u8], usize) -> Vec<u8>) {
        let operations = self.operations.clone();
        for operation in operations.each().skip(self.results.len()).take_while(|operation| as_call(operation).is_none()) {
            self.push(run(operation, self.room()).into());
        }
    }

    /// Counts the results so far towards its size. Later ones need not count, because only one request at a time gets them.
    pub fn count_early_results(&mut self) {
        self.early_bytes = self.results.iter().map(|result| result.len().saturating_add(size_of::<u64>())).sum();
    }

    /// Whether these results of the next operations fit.
    pub fn fits(&self, results: &[Blob]) -> bool {
        let take = |spare_bytes: usize, result: &Blob| spare_bytes.saturating_add(MIN_RESULT_BYTES).checked_sub(result.len());
        results.iter().try_fold(self.spare_bytes, take).is_some()
    }

    /// Adds the next result, or the refusal [`RESULT_TOO_LARGE`] if that does not fit.
    pub fn push(&mut self, result: Blob) {
        let result = if result.len() <= self.room() { result } else { refusal(RESULT_TOO_LARGE).into() };
        self.spare_bytes = self.room().saturating_sub(result.len());
        self.results.push(result);
    }

    /// Refuses all operations that have no result yet.
    pub fn refuse_rest(&mut self, reason: &str) {
        let result = Blob::from(refusal(reason));
        for _ in 0..self.remaining() {
            self.push(result.clone());
        }
    }

    pub fn finish(self) -> Finished {
        Finished { client: self.client, timestamp: self.timestamp, request: self.digest, results: Blobs::new(&self.results) }
    }

    const fn room(&self) -> usize {
        self.spare_bytes.saturating_add(MIN_RESULT_BYTES)
    }
}
