//! The identity, cluster and seed that a strategy is built from.

use pbft_message::{Authenticator, ReplicaId, Signer, View};

/// The inputs of a strategy.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's authenticator, which also provides the genesis.
    pub authenticator: Authenticator,
    /// The faulty replica's signer.
    pub signer: Signer,
    /// The seed for random choices.
    pub seed: u64,
}

impl Context {
    /// Whether this replica is the primary of a view.
    pub(crate) fn is_primary(&self, view: View) -> bool {
        self.authenticator.genesis().primary(view) == self.signer.replica()
    }

    /// All replicas except this one.
    pub(crate) fn peers(&self) -> Vec<ReplicaId> {
        self.authenticator.genesis().replica_ids().filter(|id| *id != self.signer.replica()).collect()
    }
}
