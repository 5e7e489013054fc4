//! Tells the network which replicas and clients may connect (R8).

use crate::shared::epoch_state::EpochState;
use pbft_crypto::PublicKey;
use pbft_message::ClientId;
use pbft_network::{Class, Directory, Endpoint};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};

/// Combines the replicas of the core's epoch with the clients that the executor has authorised.
pub struct AccessList {
    endpoint: Endpoint,
    directory: Directory,
    epoch: Arc<EpochState>,
    clients: RwLock<BTreeMap<ClientId, PublicKey>>,
}

impl AccessList {
    pub fn new(endpoint: Endpoint, directory: Directory, epoch: Arc<EpochState>) -> Self {
        Self { endpoint, directory, epoch, clients: RwLock::default() }
    }

    /// The transport key of an authorised client.
    pub fn transport_key(&self, client: &ClientId) -> Option<PublicKey> {
        self.clients.read().unwrap_or_else(PoisonError::into_inner).get(client).copied()
    }

    /// Replaces the set of authorised clients and disconnects all others (R8).
    pub fn authorise(&self, clients: BTreeMap<ClientId, PublicKey>) {
        let keys: BTreeSet<PublicKey> = clients.values().copied().collect();
        *self.clients.write().unwrap_or_else(PoisonError::into_inner) = clients;
        self.update_directory();
        for key in self.endpoint.connected(Class::Client) {
            if !keys.contains(&key) {
                self.endpoint.close_all(&key, "this client is no longer authorised");
            }
        }
    }

    /// Tells the network the account of each authorised client's transport key.
    pub fn set_accounts(&self, account_of: impl Fn(PublicKey) -> Option<u8>) {
        let clients = self.clients.read().unwrap_or_else(PoisonError::into_inner);
        self.directory.set_accounts(clients.values().filter_map(|key| Some((*key, account_of(*key)?))).collect());
    }

    /// Admits connections from the current replicas and the authorised clients.
    pub fn update_directory(&self) {
        // The lock orders concurrent updates.
        let clients = self.clients.write().unwrap_or_else(PoisonError::into_inner);
        let roster = self.epoch.roster();
        let replicas = roster.members().transport_keys().map(|(_, key)| (key, Class::Replica));
        self.directory.replace(replicas.chain(clients.values().map(|key| (*key, Class::Client))));
    }
}
