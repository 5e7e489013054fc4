//! The requests that a backup has not relayed yet, because their clients were overdue (R2).

use pbft_message::{ClientId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

/// Once a period's release has this many requests, it takes no further client.
const RELEASE_REQUESTS: usize = 256;

/// The withheld requests of each client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Withheld {
    by_client: BTreeMap<ClientId, BTreeSet<Timestamp>>,
    /// The time of the last release, or at which withholding began.
    since: Duration,
    last_released: Option<ClientId>,
}

impl Withheld {
    pub fn insert(&mut self, client: ClientId, timestamp: Timestamp, now: Duration) {
        if self.by_client.is_empty() {
            self.since = now;
        }
        self.by_client.entry(client).or_default().insert(timestamp);
    }

    pub fn remove(&mut self, client: ClientId, timestamp: Timestamp) {
        let Some(timestamps) = self.by_client.get_mut(&client) else { return };
        timestamps.remove(&timestamp);
        if timestamps.is_empty() {
            self.by_client.remove(&client);
        }
    }

    pub fn take(&mut self, client: ClientId) -> BTreeSet<Timestamp> {
        self.by_client.remove(&client).unwrap_or_default()
    }

    /// The clients whose requests to release now, at most once in a `period`. They take turns, and each gets all its requests
    /// released, because one that reaches only backups stays overdue until its whole queue is ordered.
    pub fn clients_due(&mut self, now: Duration, period: Duration) -> Vec<ClientId> {
        if now < self.since.saturating_add(period) {
            return Vec::new();
        }
        self.since = now;
        let later = self.by_client.range((self.last_released.map_or(Unbounded, Excluded), Unbounded));
        let mut due = Vec::new();
        let mut requests: usize = 0;
        for (client, timestamps) in later.chain(&self.by_client).take(self.by_client.len()) {
            if requests >= RELEASE_REQUESTS {
                break;
            }
            requests = requests.saturating_add(timestamps.len());
            due.push(*client);
        }
        self.last_released = due.last().copied();
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;

    #[test]
    fn r02_clients_take_turns_in_the_periodic_release() {
        let mut clients = [1, 2, 3].map(|seed| ClientId(SecretKey::from_seed(&[seed; 32]).public()));
        clients.sort();
        let mut withheld = Withheld::default();
        for client in clients {
            (0..200).for_each(|timestamp| withheld.insert(client, Timestamp(timestamp), Duration::from_secs(10)));
        }
        let due = [10, 11, 11, 12].map(|second| withheld.clients_due(Duration::from_secs(second), Duration::from_secs(1)));
        assert_eq!(due, [vec![], vec![clients[0], clients[1]], vec![], vec![clients[2], clients[0]]]);
    }
}
