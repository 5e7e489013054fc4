//! The replicated service that simulated replicas run.

use crate::program::LedgerProgram;
use pbft_chunkmap::Sizes;
use pbft_message::{Genesis, SequenceNumber, ServiceParameters};
use pbft_protocol::capabilities;
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
use pbft_services::kv::{KeyValueStore, Operation};
use std::sync::Arc;

/// The operation that returns the agreed time in microseconds since 1970, which is the same on all replicas (R3).
pub const CLOCK_OPERATION: &[u8] = b"what time is it?";

/// An empty store whose chunks are so small that a short run seals, merges and cleans them.
pub fn new_store(parameters: &ServiceParameters) -> KeyValueStore {
    KeyValueStore::with_sizes(parameters, Sizes::TINY)
}

/// The key-value store, extended with a clock operation and an optional nondeterminism bug.
pub struct TestService {
    pub store: KeyValueStore,
    /// The sequence number from which the next operation makes an extra write.
    pub diverges_at: Option<SequenceNumber>,
}

/// The service that a genesis names. From `diverges_at` on, the store's next operation makes an extra write.
pub fn new_service(genesis: &Genesis, program: LedgerProgram, diverges_at: Option<SequenceNumber>) -> Box<dyn Service> {
    if genesis.service.program {
        return Box::new(program.service(genesis));
    }
    Box::new(TestService { store: new_store(&genesis.service), diverges_at })
}

#[deny(clippy::missing_trait_methods)]
impl Service for TestService {
    capabilities!(..store);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        if self.diverges_at.take_if(|diverges_at| *diverges_at <= context.sequence).is_some() {
            self.store.execute(context, &Operation::put("nobody", "asked for this").encode());
        }
        if operation == CLOCK_OPERATION { context.time.to_le_bytes().to_vec() } else { self.store.execute(context, operation) }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.store.snapshot()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.store.restore(chunks)
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.store.changed_chunks()
    }

    fn max_version(&self) -> u32 {
        self.store.max_version()
    }

    fn set_version(&mut self, version: u32) {
        self.store.set_version(version);
    }
}
