//! The executor's record of what it computed, for finding a service that is not deterministic.

use super::BatchExecutor;
use crate::execution::recent_batches::ExecutedBatch;
use crate::service::{Capabilities, Capability, Groups, Service};
use pbft_message::{Batch, Reply, SequenceNumber, Transcript};

impl<S: Service> BatchExecutor<S> {
    /// Every client can ask for the digests, so a service that keeps its clients apart has no record (R28).
    pub(super) fn record_batch(&mut self, sequence: SequenceNumber, batch: &Batch, replies: &[Reply]) {
        let writes = self.service.as_groups_mut().map(Groups::take_writes).unwrap_or_default();
        if self.service.has(Capability::AccessControl) {
            return;
        }
        let executed = ExecutedBatch { sequence, time: self.time, batch, replies, writes };
        self.recent.push(executed.digests(), &self.genesis.parameters);
        self.transcript = self.genesis.service.program.then(|| executed.into_transcript());
    }

    /// The calls, results and writes of the last batch with requests, if the service is a program and they have not been taken.
    pub const fn take_transcript(&mut self) -> Option<Transcript> {
        self.transcript.take()
    }
}
