//! The replicas that a client dials, which change with the epoch (R22).

use crate::{ClientConfig, hand_offs_file};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, ReplicaId};
use pbft_network::{BindError, Class, Dial, Directory, Endpoint, Routes, Turn};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The current replicas, each with the guard that keeps its connection up.
pub(crate) struct Members {
    config: ClientConfig,
    routes: Arc<Routes>,
    directory: Directory,
    /// The file in which the chain is kept for later processes.
    file: Option<PathBuf>,
    /// Ordered by replica id.
    keys: Vec<PublicKey>,
    dials: BTreeMap<PublicKey, Dial>,
}

impl Members {
    pub const fn new(config: ClientConfig, routes: Arc<Routes>, directory: Directory, file: Option<PathBuf>) -> Self {
        Self { config, routes, directory, file, keys: Vec::new(), dials: BTreeMap::new() }
    }

    /// Dials the replicas of the chain's newest epoch, and hangs up on all others.
    pub fn update(&mut self, chain: &Chain, endpoint: &Endpoint) -> Result<(), BindError> {
        self.keys = chain.head().amended().transport_keys().map(|(_, key)| key).collect();
        self.directory.replace(self.keys.iter().map(|key| (*key, Class::Replica)));
        self.dials.retain(|key, _| self.keys.contains(key));
        endpoint.set_limits(&self.config.network(chain.head().amended()));
        for (key, address) in self.keys.iter().zip(chain.head().addresses()) {
            if let Some(address) = address.for_clients(&self.config.addresses).filter(|_| !self.dials.contains_key(key)) {
                self.dials.insert(*key, endpoint.dial_route(*key, self.routes.to(address), Turn::First)?);
            }
        }
        Ok(())
    }

    /// Saves the chain for later processes.
    pub fn save(&self, chain: &Chain) {
        if let Some(Err(error)) = self.file.as_ref().map(|file| hand_offs_file::save(file, chain)) {
            tracing::warn!(event = "hand_offs_not_saved", epoch = chain.epoch().0, "{error}");
        }
    }

    pub fn id_of(&self, transport_key: &PublicKey) -> Option<ReplicaId> {
        (0..).zip(&self.keys).find(|(_, key)| *key == transport_key).map(|(id, _)| ReplicaId(id))
    }

    pub fn key_of(&self, replica: ReplicaId) -> Option<&PublicKey> {
        self.keys.get(replica.0 as usize)
    }

    pub const fn count(&self) -> usize {
        self.keys.len()
    }
}
