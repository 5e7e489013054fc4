//! The members of the epoch that a replica is in, and its own place among them (R22).

use pbft_crypto::PublicKey;
use pbft_message::{Chain, Epoch, Genesis, ReplicaId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An epoch as one of its replicas sees it.
#[derive(Debug)]
pub struct Roster {
    pub chain: Chain,
    pub own: ReplicaId,
    /// The transport keys of the other replicas.
    pub others: BTreeMap<ReplicaId, PublicKey>,
    signing_key: PublicKey,
}

impl Roster {
    /// The roster of the newest epoch. If `signing_key` is not a member's yet, the replica's id is `fallback`.
    pub fn new(chain: Chain, signing_key: PublicKey, fallback: ReplicaId) -> Arc<Self> {
        let own = chain.head().replica_with(signing_key).unwrap_or(fallback);
        let others = chain.head().amended().transport_keys().filter(|(id, _)| *id != own).collect();
        Arc::new(Self { chain, own, others, signing_key })
    }

    /// The same replica's roster for another chain.
    pub fn next(&self, chain: Chain) -> Arc<Self> {
        Self::new(chain, self.signing_key, self.own)
    }

    pub fn epoch(&self) -> Epoch {
        self.chain.epoch()
    }

    /// The epoch's replicas and parameters.
    pub fn members(&self) -> &Arc<Genesis> {
        self.chain.head().amended()
    }

    /// The other replica with this transport key.
    pub fn peer_with(&self, transport_key: &PublicKey) -> Option<ReplicaId> {
        self.others.iter().find(|(_, key)| *key == transport_key).map(|(id, _)| *id)
    }
}
