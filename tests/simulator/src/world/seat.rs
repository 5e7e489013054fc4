//! A replica's place in one epoch.

use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Chain, Epoch, ReplicaId};
use std::rc::Rc;

/// The epoch in which one of the daemon's threads works, and the replica's id in it. The threads switch one after the other (R22).
pub struct Seat {
    pub authenticator: Authenticator,
    pub id: ReplicaId,
}

impl Seat {
    /// The seat of `key` in the newest epoch of `chain`. Its authenticator shares the signature cache of `shared`.
    pub fn new(shared: &Authenticator, chain: &Chain, key: PublicKey) -> Rc<Self> {
        let id = chain.head().replica_with(key).expect("only a member enters an epoch");
        Rc::new(Self { authenticator: shared.with_chain(chain.clone()), id })
    }

    pub fn epoch(&self) -> Epoch {
        self.authenticator.chain().epoch()
    }

    /// The id that a key has in this epoch.
    pub fn id_of(&self, key: PublicKey) -> Option<ReplicaId> {
        self.authenticator.chain().head().replica_with(key)
    }

    /// The ids of the other replicas.
    pub fn peers(&self) -> Vec<ReplicaId> {
        self.authenticator.genesis().replica_ids().filter(|other| *other != self.id).collect()
    }
}
