//! The keys and the genesis of a simulated cluster.

use crate::plan::{APPROVERS, Plan};
use crate::program::ledger_parameters;
use pbft_crypto::SecretKey;
use pbft_message::{ClientEntry, ClientId, Genesis, ReplicaEntry, ServiceParameters};
use pbft_samples::first_genesis;
use pbft_services::kv::Founders;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first ID and the number of the clients that operators add and revoke.
pub const FIRST_DYNAMIC_CLIENT: u32 = 1000;
pub const DYNAMIC_CLIENTS: u64 = 8;
/// The accounts that the operators create, or that the founders have.
pub const ACCOUNTS: [&str; 3] = ["a", "b", "c"];
/// The client in whose name the oracle reads events and compacts. Every policy lets it do so.
pub const AUDITOR: u32 = 999;
/// The key that a thief uses, and that its account suspends.
pub const STOLEN_KEY: u32 = 998;

/// The clients that are not in the genesis, and that are added and revoked during a run.
pub fn dynamic_clients() -> impl Iterator<Item = ClientId> {
    (FIRST_DYNAMIC_CLIENT..).take(DYNAMIC_CLIENTS as usize).chain([STOLEN_KEY]).map(|id| ClientId(client_key(id).public()))
}

/// The signing key of a replica. All keys are derived from their owner's role and ID.
pub fn replica_key(id: u32) -> SecretKey {
    key(1, id)
}

pub fn client_key(id: u32) -> SecretKey {
    key(2, id)
}

pub fn replica_entry(id: u32) -> ReplicaEntry {
    ReplicaEntry { signing_key: replica_key(id).public(), transport_key: key(3, id).public() }
}

/// The genesis entry of a client or an operator.
pub fn client_entry(id: u32) -> ClientEntry {
    ClientEntry { signing_key: ClientId(client_key(id).public()), transport_key: key(4, id).public() }
}

fn key(kind: u8, id: u32) -> SecretKey {
    thread_local! {
        /// Deriving a key costs as much as a signature, and all runs use the same keys.
        static KEYS: RefCell<BTreeMap<[u8; 32], SecretKey>> = RefCell::default();
    }
    let mut seed = [kind; 32];
    seed[..4].copy_from_slice(&id.to_le_bytes());
    KEYS.with_borrow_mut(|keys| keys.entry(seed).or_insert_with(|| SecretKey::from_seed(&seed)).clone())
}

pub fn genesis(plan: &Plan) -> Arc<Genesis> {
    let approvers = APPROVERS.filter(|_| plan.activities.changes > 0 || plan.activities.has_accounts);
    let mut genesis = first_genesis("simulation", (0..plan.replicas).map(replica_entry).collect());
    genesis.parameters = plan.parameters.clone();
    genesis.service = ServiceParameters { buckets: 16, ..ServiceParameters::default() };
    genesis.operators = (plan.clients..plan.clients + plan.operators).chain(approvers).map(client_entry).collect();
    genesis.clients = (0..plan.clients).map(client_entry).collect();
    if plan.activities.has_program {
        genesis.service = ledger_parameters();
    }
    genesis.set_service_settings(plan.activities.store);
    genesis.set_protocol_version(plan.activities.protocol);
    if plan.activities.has_founders {
        Founders::add_to(&mut genesis, &ACCOUNTS);
    }
    Arc::new(genesis)
}
