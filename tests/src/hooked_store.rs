//! A key-value store that a test can make hang or diverge.

use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_message::{Blobs, ClientId, ServiceParameters};
use pbft_protocol::capabilities;
use pbft_protocol::service::{Context, OnDisk, RestoreError, Service, Snapshot};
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

#[deny(clippy::missing_trait_methods)]
impl<F: FnMut(&mut KeyValueStore, &Context, u32) + Send + 'static> Service for HookedStore<F> {
    capabilities!(OnDisk, ..store);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        (self.hook)(&mut self.store, context, self.restores);
        self.store.execute(context, operation)
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restores += 1;
        self.store.restore(chunks)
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
}

impl<F> OnDisk for HookedStore<F> {
    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) {
        self.store.attach_storage(store);
    }

    fn storage_failure(&self) -> Option<StorageError> {
        self.store.storage_failure()
    }

    fn prefetch(&self, client: ClientId, operations: &Blobs) {
        self.store.prefetch(client, operations);
    }

    fn unmigrated_entries(&self) -> u64 {
        self.store.unmigrated_entries()
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.restores += 1;
        self.store.restore_stored(chunks)
    }
}
