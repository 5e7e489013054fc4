//! Answers unordered reads from the executed state (R21).

use super::BatchExecutor;
use crate::agreement::ReadBarrier;
use crate::service::{Capabilities, Readout, Service};
use pbft_crypto::PublicKey;
use pbft_message::{Blobs, ClientStatus, Read, ReadAnswer};

/// Larger results are ordered. On a slow link their answers would miss the client's deadline, and delay its replies.
const MAX_ANSWER_BYTES: usize = 256 << 10;

impl<S: Service> BatchExecutor<S> {
    pub(super) fn is_read(&self, operation: &[u8]) -> bool {
        self.service.as_reads().is_some_and(|reads| reads.is_read(operation))
    }

    /// Whether the state is fresh enough for a read with this barrier. At the end of its epoch it never is, because the next
    /// epoch may have gone on without this replica.
    pub fn has_passed(&self, barrier: ReadBarrier) -> bool {
        self.configuration().epoch() == barrier.epoch() && self.executed >= barrier.sequence() && !self.has_ended_epoch()
    }

    /// Answers a read that arrived on a connection of the transport key `peer`, or returns `None` if the barrier is not passed.
    /// The answer has no results unless that key is an authorised client's.
    pub fn read(&self, read: &Read, peer: PublicKey, barrier: ReadBarrier) -> Option<ReadAnswer> {
        if !self.has_passed(barrier) {
            return None;
        }
        let is_client =
            matches!(self.clients.status(read.client), Some(ClientStatus::Client { transport_key, .. }) if transport_key == peer);
        let limit = self.genesis.service.max_result_bytes.min(MAX_ANSWER_BYTES);
        let reads = self.service.as_reads().filter(|_| is_client);
        let Readout { revision, mut results } =
            reads.map(|reads| reads.read(read.client, &read.operations, limit)).unwrap_or_default();
        if results.iter().map(Vec::len).sum::<usize>() > limit || self.storage_failure().is_some() {
            results.clear();
        }
        Some(ReadAnswer { nonce: read.nonce, epoch: barrier.epoch(), revision, results: Blobs::new(&results) })
    }
}
