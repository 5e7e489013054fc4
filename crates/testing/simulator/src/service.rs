//! The replicated service that simulated replicas run.

use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError, Sizes};
use pbft_message::{Blobs, ClientId, PolicyRefusal, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{
    ClockReading, Context, FetchProgress, FetchStep, PolicySummary, Readout, RestoreError, Service, Snapshot, UpdateClients, Usage,
};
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

impl TestService {
    pub fn new(parameters: &ServiceParameters) -> Self {
        Self { store: new_store(parameters), diverges_at: None }
    }
}

/// Implements methods of [`Service`] by calling those of the store.
macro_rules! forward {
    ($(fn $name:ident(&self $(, $argument:ident: $type:ty)*) -> $result:ty;)*) => {
        $(fn $name(&self $(, $argument: $type)*) -> $result { self.store.$name($($argument),*) })*
    };
    ($(fn $name:ident(&mut self $(, $argument:ident: $type:ty)*) $(-> $result:ty)?;)*) => {
        $(fn $name(&mut self $(, $argument: $type)*) $(-> $result)? { self.store.$name($($argument),*) })*
    };
}

impl Service for TestService {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        if self.diverges_at.take_if(|diverges_at| *diverges_at <= context.sequence).is_some() {
            self.store.execute(context, &Operation::put("nobody", "asked for this").encode());
        }
        if operation == CLOCK_OPERATION { context.time.to_le_bytes().to_vec() } else { self.store.execute(context, operation) }
    }

    forward! {
        fn is_read(&self, operation: &[u8]) -> bool;
        fn snapshot(&self) -> Arc<dyn Snapshot>;
        fn max_version(&self) -> u32;
        fn starts_at_genesis_version(&self) -> bool;
        fn usage(&self) -> Option<Usage>;
        fn uses_clock(&self) -> bool;
        fn next_deadline(&self) -> Option<u64>;
        fn corrects_clock(&self) -> bool;
        fn query(&self, question: &[u8]) -> Option<Vec<u8>>;
        fn is_status_query(&self, question: &[u8]) -> bool;
        fn read(&self, operations: &Blobs, max_result_bytes: usize) -> Readout;
        fn fetch(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep;
        fn extra_replay_bytes(&self) -> u64;
        fn resume_query(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>>;
        fn query_as(&self, client: ClientId, question: &[u8]) -> Option<Vec<u8>>;
        fn read_as(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout;
        fn is_open_to_operators(&self, question: &[u8]) -> bool;
        fn policy(&self) -> Option<PolicySummary>;
        fn storage_failure(&self) -> Option<StorageError>;
    }

    forward! {
        fn changed_chunks(&mut self) -> Vec<u32>;
        fn set_version(&mut self, version: u32);
        fn set_quota(&mut self, bytes: u64);
        fn advance_clock(&mut self, clock: u64, time: u64);
        fn observe_clock(&mut self, reading: ClockReading);
        fn close_policy(&mut self);
        fn change_policy(&mut self, context: &Context, edits: &[u8], update: UpdateClients<'_>) -> Result<(), PolicyRefusal>;
        fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError>;
        fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) -> bool;
        fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError>;
    }
}
