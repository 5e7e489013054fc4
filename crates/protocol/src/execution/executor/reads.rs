//! Answers unordered reads from the executed state, and keeps ordered ones from writing (R21).

use super::BatchExecutor;
use crate::agreement::ReadBarrier;
use crate::service::{Capabilities, Context, Readout, Service};
use pbft_crypto::PublicKey;
use pbft_message::call::{as_read_only, refusal};
use pbft_message::{Blobs, ClientStatus, MARKED_READS_PROTOCOL, Read, ReadAnswer};

/// Larger results are ordered. On a slow link their answers would miss the client's deadline, and delay its replies.
const MAX_ANSWER_BYTES: usize = 256 << 10;

/// The refusal of a marked operation that could write. Results are part of the state, so this text must never change.
const NOT_A_READ: &str = "the service does not declare this operation as a read";

impl<S: Service> BatchExecutor<S> {
    /// Whether an operation cannot change the service's state.
    pub(super) fn is_read(&self, operation: &[u8]) -> bool {
        self.marked_read(operation).is_some() || self.is_declared_read(operation)
    }

    fn is_declared_read(&self, operation: &[u8]) -> bool {
        self.service.as_reads().is_some_and(|reads| reads.is_read(operation))
    }

    /// The operation that a client has marked as a read, if the executor must enforce the mark. A program's adapter does that itself.
    pub(super) fn marked_read<'a>(&self, operation: &'a [u8]) -> Option<&'a [u8]> {
        let is_enforced = !self.genesis.service.program && self.configuration().protocol_version() >= MARKED_READS_PROTOCOL;
        as_read_only(operation).filter(|_| is_enforced)
    }

    /// Runs an ordered operation on the service, unless it is marked as a read and could write.
    pub(super) fn run_operation(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        match self.marked_read(operation) {
            None => self.service.execute(context, operation),
            Some(read) if self.is_declared_read(read) => self.service.execute(context, read),
            Some(_) => refusal(NOT_A_READ),
        }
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
