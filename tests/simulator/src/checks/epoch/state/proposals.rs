//! The requests that wait at each primary, and its proposals (R18).

use pbft_crypto::Digest;
use pbft_message::{ClientId, SequenceNumber, Timestamp, View};
use std::collections::{BTreeMap, BTreeSet};

/// The proposals of the correct primaries since the run began.
#[derive(Default)]
pub struct Proposals {
    /// The view and sequence number of each replica's last proposal.
    pub last: BTreeMap<u32, (View, SequenceNumber)>,
    /// The view and sequence number at which each replica last proposed each request.
    pub requests: BTreeMap<(u32, ClientId, Timestamp), (View, SequenceNumber)>,
    /// The last view that each replica opened, and the digests in its new-view message.
    pub opened_with: BTreeMap<u32, (View, BTreeSet<Digest>)>,
    /// The replicas that have not restarted since they opened that view, and so must still hold those bodies.
    pub holds_bodies: BTreeSet<u32>,
    /// The request waiting in a primary's queue, by replica and client.
    pub waiting: BTreeMap<(u32, ClientId), Waiting>,
}

/// A client's request that waits to be proposed in a view.
pub struct Waiting {
    pub view: View,
    pub timestamp: Timestamp,
    /// The number of turns that each other client has had since.
    pub served: BTreeMap<ClientId, u32>,
}

impl Proposals {
    /// Forgets the state that a restarted replica held only in memory.
    pub fn restarted(&mut self, id: u32) {
        self.holds_bodies.remove(&id);
        self.waiting.retain(|(primary, _), _| *primary != id);
    }
}
