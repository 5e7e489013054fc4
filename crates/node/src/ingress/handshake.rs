//! The replica's side of the hello exchange that opens every connection.

use crate::shared::core_status::CoreStatus;
use crate::shared::epoch_state::EpochState;
use crate::shared::refusals::{Refusals, Source};
use bytes::Bytes;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Epoch, Genesis, Hello, HelloRefused, ReplicaId, Role, codec};
use pbft_network::{Class, Handshake};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Builds and checks hellos. A hello carries the sender's role, cluster and versions, and between replicas also its status.
pub struct ReplicaHandshake {
    transport_key: PublicKey,
    cluster: Digest,
    /// A hello names the id that the key has in the genesis, because peers in different epochs must agree on it. For a key that
    /// joined later, the id means nothing.
    founders: BTreeMap<PublicKey, ReplicaId>,
    epoch: Arc<EpochState>,
    status: Arc<CoreStatus>,
    refusals: Arc<Refusals>,
}

impl ReplicaHandshake {
    pub fn new(
        transport_key: PublicKey,
        genesis: &Genesis,
        epoch: Arc<EpochState>,
        status: Arc<CoreStatus>,
        refusals: Arc<Refusals>,
    ) -> Self {
        let founders = genesis.transport_keys().map(|(id, key)| (key, id)).collect();
        Self { transport_key, cluster: epoch.roster().chain.cluster_id(), founders, epoch, status, refusals }
    }

    fn check(&self, peer: &PublicKey, class: Class, hello: &[u8]) -> Result<(), HelloRefused> {
        let hello: Hello = codec::decode(hello).map_err(|_| HelloRefused::Malformed)?;
        hello.check(self.cluster)?;
        let matches = match (class, &hello.role) {
            (Class::Replica, Role::Replica { replica, .. }) => self.founders.get(peer).is_none_or(|id| id == replica),
            (Class::Client, Role::Client) => true,
            _ => false,
        };
        if matches { Ok(()) } else { Err(HelloRefused::NotTheConnection) }
    }
}

impl Handshake for ReplicaHandshake {
    fn greeting(&self, class: Class) -> Bytes {
        let status = || self.status.details().as_ref().map(|details| details.status.clone());
        let roster = self.epoch.roster();
        // A hello cannot name the epoch of its status.
        let status = if class == Class::Replica && roster.epoch() == Epoch(0) { status() } else { None };
        let replica = self.founders.get(&self.transport_key).copied().unwrap_or(roster.own);
        codec::encode(&Hello::new(self.cluster, Role::Replica { replica, status })).into()
    }

    fn accept_greeting(&self, peer: &PublicKey, class: Class, hello: &[u8]) -> Result<(), String> {
        self.check(peer, class, hello).map_err(|refused| {
            if let HelloRefused::OtherCluster { .. } = refused {
                self.refusals.count("other_cluster", Source::Key(*peer));
            }
            refused.to_string()
        })
    }
}
