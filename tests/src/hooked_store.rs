//! A key-value store that a test can make hang or diverge.

use pbft_chunkmap::Chunk;
use pbft_message::ServiceParameters;
use pbft_protocol::service::{Context, RestoreError, Service, Wrapper};
use pbft_services::kv::KeyValueStore;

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

impl<F: FnMut(&mut KeyValueStore, &Context, u32) + Send + 'static> Wrapper for HookedStore<F> {
    type Inner = KeyValueStore;

    fn inner(&self) -> &KeyValueStore {
        &self.store
    }

    fn inner_mut(&mut self) -> &mut KeyValueStore {
        &mut self.store
    }

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        (self.hook)(&mut self.store, context, self.restores);
        self.store.execute(context, operation)
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restores += 1;
        self.store.restore(chunks)
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.restores += 1;
        self.store.restore_stored(chunks)
    }
}
