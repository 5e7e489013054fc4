//! A request that waits in the queue, with the results that it has so far.

use super::keys::KeyId;
use super::step::{QueuedCall, Step};
use pbft_crypto::Digest;
use pbft_message::call::{MIN_RESULT_BYTES, RESULT_TOO_LARGE, refusal};
use pbft_message::{Blob, Blobs, ClientId, Request, Timestamp, codec};
use pbft_protocol::service::Finished;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The bytes that a request, and each of its operations, counts for in the queue in addition to the encoded operations.
const OVERHEAD_BYTES: usize = 256;
const STEP_OVERHEAD_BYTES: usize = 96;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueuedRequest {
    /// Its client, timestamp and digest, unless it holds the calls of timers.
    sent: Option<(ClientId, Timestamp, Digest)>,
    steps: Arc<[Step]>,
    results: Vec<Blob>,
    /// The bytes for results that are neither used nor reserved. Each operation has room reserved for [`RESULT_TOO_LARGE`], because a
    /// refusal that was cut off could pass for a success.
    spare_bytes: usize,
    /// The bytes that it counts for in the queue.
    size: usize,
    /// The time for which it has kept other requests from starting.
    pub held_micros: u64,
}

impl QueuedRequest {
    pub fn new(request: &Request, digest: Digest, steps: Vec<Step>, max_result_bytes: usize) -> Self {
        let overhead = STEP_OVERHEAD_BYTES.saturating_mul(steps.len()).saturating_add(OVERHEAD_BYTES);
        Self {
            sent: Some((request.client, request.timestamp, digest)),
            spare_bytes: max_result_bytes.saturating_sub(MIN_RESULT_BYTES.saturating_mul(steps.len())),
            size: codec::encoded_size(&request.operations).saturating_add(overhead),
            steps: steps.into(),
            results: Vec::new(),
            held_micros: 0,
        }
    }

    /// A request that no client has sent. It takes none of the clients' room, and nobody gets its results.
    pub fn of_cluster(calls: Vec<QueuedCall>) -> Self {
        let steps = calls.into_iter().map(Step::Call).collect();
        Self { sent: None, steps, results: Vec::new(), spare_bytes: u32::MAX as usize, size: 0, held_micros: 0 }
    }

    pub fn client(&self) -> Option<ClientId> {
        self.sent.map(|(client, ..)| client)
    }

    pub fn id(&self) -> Option<(ClientId, Timestamp)> {
        self.sent.map(|(client, timestamp, _)| (client, timestamp))
    }

    /// The idempotency keys of the calls that it runs.
    pub fn keys(&self) -> impl Iterator<Item = KeyId> {
        self.steps.iter().filter_map(|step| Some(step.as_call()?.key()?.id))
    }

    pub const fn size(&self) -> usize {
        self.size
    }

    /// The number of operations without a result.
    pub fn remaining(&self) -> usize {
        self.steps.len().saturating_sub(self.results.len())
    }

    pub fn upcoming(&self) -> Upcoming {
        Upcoming { steps: self.steps.clone(), position: self.results.len(), client: self.client(), room: self.room() }
    }

    /// The next operations, up to one that is no call.
    pub fn next_calls(&self) -> impl Iterator<Item = &QueuedCall> {
        self.steps.iter().skip(self.results.len()).map_while(Step::as_call)
    }

    /// Counts the results so far towards its size. Later ones need not count, because only one request at a time gets them.
    pub fn count_early_results(&mut self) {
        self.size = self.results.iter().fold(self.size, |size, result| size.saturating_add(result.len()));
    }

    /// Whether these results of the next calls fit.
    pub fn fits(&self, results: &[Blob]) -> bool {
        let take = |spare_bytes: usize, (result, call): (&Blob, &QueuedCall)| {
            spare_bytes.saturating_add(MIN_RESULT_BYTES).checked_sub(result.len().saturating_add(call.answer_overhead()))
        };
        results.iter().zip(self.next_calls()).try_fold(self.spare_bytes, take).is_some()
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

    pub fn finish(self) -> Option<Finished> {
        let (client, timestamp, request) = self.sent?;
        Some(Finished { client, timestamp, request, results: Blobs::new(&self.results) })
    }

    const fn room(&self) -> usize {
        self.spare_bytes.saturating_add(MIN_RESULT_BYTES)
    }
}

/// The first operation of a request that has no result. It does not borrow the request, so the executor can change meanwhile.
pub(crate) struct Upcoming {
    steps: Arc<[Step]>,
    position: usize,
    pub client: Option<ClientId>,
    /// The most bytes of its result.
    pub room: usize,
}

impl Upcoming {
    pub fn step(&self) -> Option<&Step> {
        self.steps.get(self.position)
    }

    /// Whether it is its request's only operation.
    pub fn is_alone(&self) -> bool {
        self.steps.len() == 1
    }
}
