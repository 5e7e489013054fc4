//! The clients that wait for a turn, ordered by how long they have waited (R18).

use pbft_invariant::{Checked, ensure_equal};
use pbft_message::{ClientId, LARGE_BODY_BYTES, Request, Signed, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One client's wait for its next turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wait {
    pub since: Duration,
    pub client: ClientId,
    /// The client's lowest watched request when the wait began.
    pub timestamp: Timestamp,
    pub is_large: bool,
    /// The time at which that request arrived. It is earlier than `since` if the client has had a turn meanwhile.
    pub arrived: Duration,
}

impl Wait {
    /// Whether ordering this request is the client's turn. Lower ones count, because the primary may hold some that backups lack.
    pub fn is_ended_by(&self, client: ClientId, timestamp: Timestamp) -> bool {
        client == self.client && timestamp <= self.timestamp
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Waits {
    by_client: BTreeMap<ClientId, Wait>,
    all: BTreeSet<Wait>,
    small: BTreeSet<Wait>,
}

impl Waits {
    /// Starts the wait of a request's client, in place of its previous one.
    pub(super) fn start(&mut self, request: &Signed<Request>, arrived: Duration, since: Duration) {
        let is_large = request.size() >= LARGE_BODY_BYTES;
        let wait = Wait { since, client: request.client, timestamp: request.timestamp, is_large, arrived };
        self.end(wait.client);
        self.by_client.insert(wait.client, wait);
        self.all.insert(wait);
        if !is_large {
            self.small.insert(wait);
        }
    }

    pub(super) fn end(&mut self, client: ClientId) {
        if let Some(wait) = self.by_client.remove(&client) {
            self.all.remove(&wait);
            self.small.remove(&wait);
        }
    }

    pub fn of(&self, client: ClientId) -> Option<&Wait> {
        self.by_client.get(&client)
    }

    /// The wait of the client that has gone without a turn for longest.
    pub fn longest(&self) -> Option<Wait> {
        self.all.first().copied()
    }

    /// The same among the clients whose lowest request is small.
    pub fn longest_small(&self) -> Option<Wait> {
        self.small.first().copied()
    }

    /// All waits, the longest first.
    pub fn iter(&self) -> impl Iterator<Item = &Wait> {
        self.all.iter()
    }

    pub(super) fn check_invariants(&self, watched: Vec<&ClientId>) -> Checked {
        ensure_equal("the clients that have a wait", Vec::from_iter(self.by_client.keys()), watched)?;
        ensure_equal("the waits by age", &self.all, &self.by_client.values().copied().collect())?;
        ensure_equal("the waits for small requests", &self.small, &self.iter().filter(|wait| !wait.is_large).copied().collect())
    }
}
