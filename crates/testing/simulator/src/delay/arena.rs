//! The cluster, the clients and the goal of a search.

use super::schedule::HOSTILE_CLIENTS;
use crate::plan::{NetworkConditions, Plan};
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::Timing;
use std::time::Duration;

pub const VICTIM: u32 = 0;
pub const BYSTANDER: u32 = 1;
pub const FIRST_HOSTILE_CLIENT: u32 = 2;

/// The number of requests that the victim sends at once, if it sends more than one.
pub const QUEUED_REQUESTS: u32 = 256;
pub const SLOWNESS: u32 = 2;

/// The harm that a search maximises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The wait of a single request.
    Turn,
    /// The time for a queue of requests, without useless requests in the batches.
    Queue,
    /// The time for which no unordered read can be answered.
    Read,
    /// The number of correct primaries that are replaced.
    Views,
    /// The time for a queue of requests, by any means.
    PaddedQueue,
    /// The wait that backups hold against the primary, if all replicas are correct.
    Clients,
}

/// The cluster and the workload on which schedules are compared.
#[derive(Clone, Copy, Debug)]
pub struct Arena {
    pub replicas: u32,
    pub is_wide_area: bool,
    pub goal: Goal,
    /// Whether all schedules get fast links. On slow ones, large bodies do so much harm that a search overlooks other means, and
    /// clients that overload them do cost views (R10).
    pub needs_fast_links: bool,
}

impl Arena {
    pub fn liars(self) -> u32 {
        if self.goal == Goal::Clients { 0 } else { (self.replicas - 1) / 3 }
    }

    pub fn plan(self) -> Plan {
        let local = Plan {
            clients: FIRST_HOSTILE_CLIENT + HOSTILE_CLIENTS,
            lying_clients: HOSTILE_CLIENTS,
            in_flight: QUEUED_REQUESTS.into(),
            snapshot_bytes: 64 << 20,
            segment_bytes: 256 << 10,
            ..Plan::calm(self.replicas)
        };
        if !self.is_wide_area {
            return local;
        }
        let period = Duration::from_millis(400);
        let timing = Timing {
            base_timeout: Duration::from_secs(2),
            max_timeout: Duration::from_secs(16),
            heartbeat: period,
            status: period,
            fetch: period,
            ..Timing::default()
        };
        let network = NetworkConditions { delay: (25_000, 30_000), ..NetworkConditions::calm() };
        Plan { timing, network, min_bandwidth: Bandwidth::WAN, ..local }
    }
}
