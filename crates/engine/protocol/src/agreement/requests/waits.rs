//! The clients that wait for a turn, ordered by how long they have waited (R18).

use crate::Bandwidth;
use crate::agreement::timers::multiple;
use pbft_invariant::{Checked, ensure_equal};
use pbft_message::{ClientId, LARGE_BODY_BYTES, Request, Signed, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One client's wait for its next turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wait {
    /// The start of the wait, plus the relay time of a large request. The ceiling counts from here.
    pub turn_due: Duration,
    pub client: ClientId,
    /// The client's lowest watched request when the wait began.
    pub timestamp: Timestamp,
    pub since: Duration,
    /// The time by which the primary had the request. A turn does not move it, so a trickle of turns still causes debt.
    pub due: Duration,
    /// The same if its relay has queued behind all other waiting requests. Until then, serving other clients is not unfair.
    pub relayed_by: Duration,
}

impl Wait {
    /// Whether ordering this request is the client's turn. Lower ones count, because the primary may hold some that backups lack.
    pub fn is_ended_by(&self, client: ClientId, timestamp: Timestamp) -> bool {
        client == self.client && timestamp <= self.timestamp
    }
}

/// The time that the primary may need to pull a large request (R24).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RelayTime {
    pub bandwidth: Bandwidth,
    /// Each faulty peer can offer the request first, and not deliver it.
    pub attempts: usize,
    /// The time for all attempts, apart from transmission.
    pub pauses: Duration,
    /// The time for pulling and committing one more request of a queue, apart from transmission.
    pub rounds: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Waits {
    pub(super) relay_time: RelayTime,
    by_client: BTreeMap<ClientId, Wait>,
    by_turn: BTreeSet<Wait>,
    by_due: BTreeSet<(Duration, ClientId)>,
}

impl Waits {
    /// Starts the wait of a request's client, in place of its previous one. All waiting requests total `pool_bytes`.
    pub(super) fn start(&mut self, request: &Signed<Request>, arrived: Duration, now: Duration, pool_bytes: usize) {
        let RelayTime { bandwidth, attempts, pauses, rounds } = self.relay_time;
        let transmission = bandwidth.transmission_time(request.size());
        let (due, turn_due) = if request.size() >= LARGE_BODY_BYTES {
            let relay = pauses.saturating_add(multiple(transmission, attempts));
            let latest = now.saturating_add(relay);
            // The primary pulls and proposes a client's large requests one at a time, but does not lose time to faulty peers on each.
            let previous = self.of(request.client).map_or(Duration::ZERO, |previous| previous.due);
            let in_queue = previous.saturating_add(multiple(transmission, 2)).saturating_add(rounds);
            (in_queue.max(arrived.saturating_add(relay)).min(latest), latest)
        } else {
            (arrived.saturating_add(transmission), now)
        };
        let relayed_by = now.saturating_add(bandwidth.transmission_time(pool_bytes)).max(due);
        let wait = Wait { turn_due, client: request.client, timestamp: request.timestamp, since: now, due, relayed_by };
        self.end(wait.client);
        self.by_client.insert(wait.client, wait);
        self.by_turn.insert(wait);
        self.by_due.insert((due, wait.client));
    }

    pub(super) fn end(&mut self, client: ClientId) {
        if let Some(wait) = self.by_client.remove(&client) {
            self.by_turn.remove(&wait);
            self.by_due.remove(&(wait.due, client));
        }
    }

    pub fn of(&self, client: ClientId) -> Option<&Wait> {
        self.by_client.get(&client)
    }

    /// The wait of the client that has gone without a turn for longest.
    pub fn longest(&self) -> Option<Wait> {
        self.by_turn.first().copied()
    }

    /// All waits, the longest first.
    pub fn iter(&self) -> impl Iterator<Item = &Wait> {
        self.by_turn.iter()
    }

    pub fn first_due(&self) -> Option<Duration> {
        self.by_due.first().map(|(due, _)| *due)
    }

    pub(super) fn check_invariants(&self, watched: Vec<&ClientId>) -> Checked {
        ensure_equal("the clients that have a wait", Vec::from_iter(self.by_client.keys()), watched)?;
        ensure_equal("the waits by turn", &self.by_turn, &self.by_client.values().copied().collect())?;
        ensure_equal("the waits by due time", &self.by_due, &self.iter().map(|wait| (wait.due, wait.client)).collect())
    }
}
