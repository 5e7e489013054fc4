//! Measures the delays from which the driver sets its pace.

use super::pace::{Delays, Pace};
use super::{Driver, OWN_QUERY};
use crate::distance::round_trips;
use pbft_message::ClientMessage;
use std::time::Duration;

/// The interval at which a client with concurrent callers asks the replicas for the time of their syncs.
const SYNC_QUERY_INTERVAL: Duration = Duration::from_secs(1);

impl Driver {
    /// Sets the pace after a request that leaves now.
    pub(super) fn set_pace(&mut self) {
        let delays = Delays {
            round_trips: round_trips(&self.endpoint),
            syncs: self.connections.values().map(|connection| connection.sync_time).collect(),
            answer: self.session.average_latency(),
        };
        self.pace = Pace::after_request(self.now(), delays);
    }

    /// A client cannot tell slow disks from busy processors by itself.
    pub(super) fn ask_for_sync_times(&mut self) {
        let now = self.now();
        if now < self.next_sync_query {
            return;
        }
        self.next_sync_query = now.saturating_add(SYNC_QUERY_INTERVAL);
        for peer in self.connections.keys() {
            self.send_to_key(peer, &ClientMessage::Timeout { query: OWN_QUERY });
        }
    }
}
