//! The times at which replicas have answered and fetched (R19).

use pbft_crypto::Digest;
use pbft_message::View;
use std::collections::BTreeMap;
use std::time::Duration;

/// The messages that each replica has sent to each peer since its last start. Times are on the sender's clock.
#[derive(Default)]
pub struct SendHistory {
    /// The time of the last answer to a status message, by replica and peer.
    pub answered: BTreeMap<(u32, u32), Duration>,
    /// The tokens left for serving bodies, and the time of the last refill.
    pub bodies: BTreeMap<(u32, u32), (u64, Duration)>,
    /// By replica and body: the peer that was asked last, the view, and the number of consecutive fetches.
    pub fetches: BTreeMap<(u32, Digest), (u32, View, u32)>,
}

impl SendHistory {
    /// Forgets the history of a restarted replica, whose clock restarts too.
    pub fn forget(&mut self, id: u32) {
        self.answered.retain(|(from, _), _| *from != id);
        self.bodies.retain(|(from, _), _| *from != id);
        self.fetches.retain(|(from, _), _| *from != id);
    }
}
