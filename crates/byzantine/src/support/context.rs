//! The identity, cluster and seed that a strategy is built from.

use pbft_message::{Authenticator, ReplicaId, Signer, View};

/// What a liar has to work with.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster: what it signs must pass this, or must not.
    pub authenticator: Authenticator,
    /// Its own voice.
    pub signer: Signer,
    /// Where its chance comes from.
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
