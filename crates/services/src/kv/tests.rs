//! Helpers shared by the key-value store's tests.

mod access;
mod behaviour;
mod chunks;
mod clock_steps;
mod commands;
mod deletions;
mod feed;
mod fetches;
mod history;
mod import;
mod leases;
mod on_disk;
mod properties;
mod quota;
mod reads;
mod released;
mod spare;
mod version_2;
mod watches;
mod work;

use super::{KeyValueStore, KvResult, Operation};
use pbft_crypto::SecretKey;
use pbft_message::{ClientId, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Context, Service, Snapshot};

fn context(max_result_bytes: usize) -> Context {
    let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
    Context { client, time: 1, sequence: SequenceNumber(1), max_result_bytes }
}

fn store() -> KeyValueStore {
    KeyValueStore::new(&ServiceParameters::default())
}

/// Runs an operation through its encoding, as a replica does.
fn run(store: &mut KeyValueStore, operation: &Operation) -> KvResult {
    let result = store.execute(&context(4 << 20), &operation.encode());
    KvResult::decode(&result).unwrap()
}

fn chunks(snapshot: &dyn Snapshot) -> Vec<Vec<u8>> {
    (0..snapshot.chunk_count()).map(|index| snapshot.chunk(index)).collect()
}
