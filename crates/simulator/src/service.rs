//! The replicated service that simulated replicas run.

use pbft_message::SequenceNumber;
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
use pbft_services::kv::{KeyValueStore, Operation};
use std::sync::Arc;

/// The operation that returns the agreed time in microseconds since 1970, which is the same on all replicas (R3).
pub const CLOCK_OPERATION: &[u8] = b"what time is it?";

/// The key-value store, extended with a clock operation and an optional nondeterminism bug.
pub struct TestService {
    pub inner: KeyValueStore,
    /// The sequence number from which the next operation makes an extra write.
    pub diverges_at: Option<SequenceNumber>,
}

impl Service for TestService {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        if self.diverges_at.take_if(|diverges_at| *diverges_at <= context.sequence).is_some() {
            self.inner.execute(context, &Operation::put("nobody", "asked for this").encode());
        }
        if operation == CLOCK_OPERATION { context.time.to_le_bytes().to_vec() } else { self.inner.execute(context, operation) }
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        self.inner.is_read(operation)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.inner.snapshot()
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.inner.changed_chunks()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.inner.restore(chunks)
    }
}
