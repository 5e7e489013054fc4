//! The driver's memory of the queries that it sends through relays (R19).

use pbft_crypto::PublicKey;
use pbft_message::{ClientMessage, RelayedQuery};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// The time that the first connections get before any probe is sent.
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(500);

/// The state of the probes, which find out whether relays complete a quorum.
pub(super) struct Relays {
    /// A keyed hash that only this client knows. It yields the challenges and the choice of relays.
    pub secret: RandomState,
    pub next_probe: Duration,
    /// The sending time of the last probe that each replica has answered.
    pub answered_probes: BTreeMap<PublicKey, Duration>,
}

impl Default for Relays {
    fn default() -> Self {
        Self { secret: RandomState::new(), next_probe: FIRST_PROBE_DELAY, answered_probes: BTreeMap::new() }
    }
}

impl Relays {
    pub fn wrap(&self, query: u64, message: &ClientMessage) -> Option<RelayedQuery> {
        RelayedQuery::new(self.secret.hash_one(query), message)
    }
}
