//! A key-value store that a test can make hang or diverge.

use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_message::{Blobs, ClientId, PolicyRefusal, ServiceParameters};
use pbft_protocol::service::{
    ClockReading, Context, FetchProgress, FetchStep, PolicySummary, Readout, RestoreError, Service, Snapshot, UpdateClients, Usage,
};
use pbft_services::kv::KeyValueStore;
use std::sync::Arc;

/// A store that calls a hook before each operation, with the number of states that it has restored so far.
pub struct HookedStore<F> {
    store: KeyValueStore,
    hook: F,
    restores: u32,
}

impl<F: FnMut(&mut KeyValueStore, &Context, u32)> HookedStore<F> {
    /// An empty store.
    pub fn new(parameters: &ServiceParameters, hook: F) -> Self {
        Self { store: KeyValueStore::new(parameters), hook, restores: 0 }
    }
}

impl<F: FnMut(&mut KeyValueStore, &Context, u32) + Send + 'static> Service for HookedStore<F> {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        (self.hook)(&mut self.store, context, self.restores);
        self.store.execute(context, operation)
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        self.store.is_read(operation)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.store.snapshot()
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

    fn starts_at_genesis_version(&self) -> bool {
        self.store.starts_at_genesis_version()
    }

    fn set_quota(&mut self, bytes: u64) {
        self.store.set_quota(bytes);
    }

    fn usage(&self) -> Option<Usage> {
        self.store.usage()
    }

    fn uses_clock(&self) -> bool {
        self.store.uses_clock()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.store.next_deadline()
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        self.store.advance_clock(clock, time);
    }

    fn corrects_clock(&self) -> bool {
        self.store.corrects_clock()
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        self.store.observe_clock(reading);
    }

    fn query(&self, question: &[u8]) -> Option<Vec<u8>> {
        self.store.query(question)
    }

    fn is_status_query(&self, question: &[u8]) -> bool {
        self.store.is_status_query(question)
    }

    fn read(&self, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.store.read(operations, max_result_bytes)
    }

    fn fetch(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        self.store.fetch(client, question, progress)
    }

    fn extra_replay_bytes(&self) -> u64 {
        self.store.extra_replay_bytes()
    }

    fn resume_query(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        self.store.resume_query(client, question, bookmark)
    }

    fn query_as(&self, client: ClientId, question: &[u8]) -> Option<Vec<u8>> {
        self.store.query_as(client, question)
    }

    fn read_as(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.store.read_as(client, operations, max_result_bytes)
    }

    fn policy(&self) -> Option<PolicySummary> {
        self.store.policy()
    }

    fn close_policy(&mut self) {
        self.store.close_policy();
    }

    fn change_policy(&mut self, context: &Context, edits: &[u8], update: UpdateClients<'_>) -> Result<(), PolicyRefusal> {
        self.store.change_policy(context, edits, update)
    }

    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        self.store.is_open_to_operators(question)
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restores += 1;
        self.store.restore(chunks)
    }

    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) -> bool {
        self.store.attach_storage(store)
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.restores += 1;
        self.store.restore_stored(chunks)
    }

    fn storage_failure(&self) -> Option<StorageError> {
        self.store.storage_failure()
    }
}
