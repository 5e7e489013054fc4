//! The replicas that answer a client's queries.

use pbft_message::ReplicaId;
use std::collections::BTreeSet;

/// The replicas that a client reaches. The two sets have no replica in common.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    /// The replicas to which a connection is up.
    pub connected: BTreeSet<ReplicaId>,
    /// The replicas that have recently answered through another one. They are known only while the connections are no quorum.
    pub relayed: BTreeSet<ReplicaId>,
}

impl Reach {
    pub fn replicas(&self) -> impl Iterator<Item = &ReplicaId> {
        self.connected.iter().chain(&self.relayed)
    }

    pub fn count(&self) -> usize {
        self.replicas().count()
    }
}
