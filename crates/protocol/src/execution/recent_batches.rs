//! The record of the latest batches, from which `pbft doctor` finds the first one that replicas executed differently.

use crate::service::WriteLog;
use pbft_crypto::Digest;
use pbft_message::{Batch, BatchDigests, Parameters, Reply, SequenceNumber, Transcript, TranscriptRequest, codec};
use std::collections::VecDeque;

/// The record reaches further back than the log, because the others go on while a diverged replica waits for its operator.
const MIN_KEPT: u64 = 4096;

/// The digests of the latest batches that had requests.
#[derive(Debug, Default)]
pub(super) struct RecentBatches(VecDeque<BatchDigests>);

impl RecentBatches {
    pub fn push(&mut self, digests: BatchDigests, parameters: &Parameters) {
        let kept = parameters.log_window.saturating_add(parameters.checkpoint_interval).max(MIN_KEPT);
        while self.0.len() as u64 >= kept {
            self.0.pop_front();
        }
        self.0.push_back(digests);
    }

    /// The answer to [`BATCHES_QUESTION`](pbft_message::BATCHES_QUESTION).
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(&self.0)
    }
}

/// A batch that has just been executed.
pub(super) struct ExecutedBatch<'a> {
    pub sequence: SequenceNumber,
    pub time: u64,
    pub batch: &'a Batch,
    pub replies: &'a [Reply],
    pub writes: WriteLog,
}

impl ExecutedBatch<'_> {
    pub fn digests(&self) -> BatchDigests {
        let outcomes: Vec<_> = self.replies.iter().map(|reply| &reply.outcome).collect();
        let results = self.short_digest(&codec::encode(&outcomes));
        BatchDigests { sequence: self.sequence, results, writes: self.short_digest(self.writes.digest.as_bytes()) }
    }

    /// The batch's digest covers its clients' signatures, so other clients cannot test their guesses of a result against this.
    fn short_digest(&self, bytes: &[u8]) -> u64 {
        let digest = Digest::of("pbft/batch-digests", &[self.batch.digest().as_bytes(), bytes]);
        u64::from_le_bytes(digest.as_bytes().first_chunk().copied().unwrap_or_default())
    }

    pub fn into_transcript(self) -> Transcript {
        let mut replies = self.replies.iter().peekable();
        let mut requests = Vec::with_capacity(self.batch.requests().len());
        for request in self.batch.requests() {
            let reply = replies.next_if(|reply| (reply.client, reply.timestamp) == (request.client, request.timestamp));
            let outcome = reply.map(|reply| reply.outcome.clone());
            requests.push(TranscriptRequest { client: request.client, operations: request.operations.clone(), outcome });
        }
        let WriteLog { kept, omitted, .. } = self.writes;
        Transcript { sequence: self.sequence, time: self.time, requests, encoded_writes: kept, omitted_writes: omitted }
    }
}
