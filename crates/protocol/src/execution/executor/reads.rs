//! Answers unordered reads from the executed state, and keeps ordered ones from writing (R21).

use super::BatchExecutor;
use crate::agreement::ReadBarrier;
use crate::service::{Capabilities, Context, LaterResult, Readout, Service};
use pbft_crypto::PublicKey;
use pbft_message::call::{as_read_only, refusal};
use pbft_message::{Blobs, ClientStatus, Epoch, MARKED_READS_PROTOCOL, Read, ReadAnswer};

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
        let limit = self.max_answer_bytes();
        let reads = self.service.as_reads().filter(|_| self.is_from_client(read, peer));
        let Readout { revision, mut results } =
            reads.map(|reads| reads.read(read.client, &read.operations, limit)).unwrap_or_default();
        if results.iter().map(Vec::len).sum::<usize>() > limit || self.storage_failure().is_some() {
            results.clear();
        }
        Some(ReadAnswer { nonce: read.nonce, epoch: barrier.epoch(), revision, results: Blobs::new(&results) })
    }

    /// Hands a read whose barrier is passed to the service's program (R40). Returns none if [`read`](Self::read) is to answer it.
    #[doc(hidden)]
    pub fn begin_read(&self, read: &Read, peer: PublicKey) -> Vec<LaterResult> {
        let rounds = self.service.as_rounds().filter(|_| self.is_from_client(read, peer));
        rounds.map(|rounds| rounds.begin_read(read.client, &read.operations)).unwrap_or_default()
    }

    /// The answer to a read that [`begin_read`](Self::begin_read) has begun in `epoch`, with the first results that are there and fit.
    #[doc(hidden)]
    pub fn finish_read(&self, nonce: u64, epoch: Epoch, later: &[LaterResult]) -> ReadAnswer {
        let mut room = self.max_answer_bytes();
        let mut results = Vec::new();
        if self.storage_failure().is_none() {
            for result in later.iter().map_while(|result| result.get()?.as_ref()) {
                let Some(left) = room.checked_sub(result.len()) else { break };
                room = left;
                results.push(result);
            }
        }
        ReadAnswer { nonce, epoch, revision: 0, results: Blobs::new(&results) }
    }

    fn max_answer_bytes(&self) -> usize {
        self.genesis.service.max_result_bytes.min(MAX_ANSWER_BYTES)
    }

    fn is_from_client(&self, read: &Read, peer: PublicKey) -> bool {
        matches!(self.clients.status(read.client), Some(ClientStatus::Client { transport_key, .. }) if transport_key == peer)
    }
}
