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

/// 1 Gbit/s and 100 Mbit/s, in bytes per millisecond.
const FAST_LAN: u64 = 125_000;
const FAST_WAN: u64 = 12_500;

/// The harm that a search maximises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The wait of a single request.
    Turn,
    /// The loss of throughput of clients that send one request after another.
    Throughput,
    /// The longest wait of those clients, which liars can prepare over several views.
    SteadyTurn,
    /// The wait that backups hold against the primary, if all replicas are correct.
    Clients,
    /// The time for a queue of requests.
    Queue,
    /// The time for which no unordered read can be answered.
    Read,
    /// The number of correct primaries that are replaced.
    Views,
}

impl Goal {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::Throughput => "throughput",
            Self::SteadyTurn => "steady-turn",
            Self::Clients => "clients",
            Self::Queue => "queue",
            Self::Read => "read",
            Self::Views => "views",
        }
    }

    /// Whether each correct client sends a new request after each answer.
    pub const fn is_closed_loop(self) -> bool {
        matches!(self, Self::Throughput | Self::SteadyTurn)
    }
}

/// The cluster and the workload on which schedules are compared.
#[derive(Clone, Copy, Debug)]
pub struct Arena {
    pub replicas: u32,
    pub is_wide_area: bool,
    pub goal: Goal,
    /// Whether the links have 1 Gbit/s, or 100 Mbit/s in a wide area. Otherwise they have `network.min_bandwidth`, and a tenth more
    /// for the votes.
    pub has_fast_links: bool,
}

impl Arena {
    /// Four consecutive seeds share a goal, and have 4 and 7 replicas in each profile. The last four have slow links.
    pub const fn of_seed(seed: u64) -> Self {
        const GOALS: [Goal; 8] =
            [Goal::Turn, Goal::Throughput, Goal::SteadyTurn, Goal::Clients, Goal::Queue, Goal::Read, Goal::Views, Goal::Turn];
        let group = (seed / 4) as usize % GOALS.len();
        let replicas = if seed.is_multiple_of(2) { 4 } else { 7 };
        Self { replicas, is_wide_area: seed % 4 >= 2, goal: GOALS[group], has_fast_links: group + 1 < GOALS.len() }
    }

    pub fn liars(self) -> u32 {
        if self.goal == Goal::Clients { 0 } else { (self.replicas - 1) / 3 }
    }

    pub fn plan(self) -> Plan {
        let mut plan = Plan {
            clients: FIRST_HOSTILE_CLIENT + HOSTILE_CLIENTS,
            lying_clients: HOSTILE_CLIENTS,
            in_flight: QUEUED_REQUESTS.into(),
            snapshot_bytes: 64 << 20,
            segment_bytes: 256 << 10,
            // With a constant delay, each lane keeps its order, as in the daemon.
            network: NetworkConditions { delay: (500, 500), ..NetworkConditions::calm() },
            ..Plan::calm(self.replicas)
        };
        if self.is_wide_area {
            let period = Duration::from_millis(400);
            plan.timing = Timing {
                base_timeout: Duration::from_secs(2),
                max_timeout: Duration::from_secs(16),
                heartbeat: period,
                status: period,
                fetch: period,
                ..Timing::default()
            };
            plan.network.delay = (30_000, 30_000);
            plan.min_bandwidth = Bandwidth::WAN;
        }
        let least = u64::from(plan.min_bandwidth.bytes_per_second()).div_ceil(1000);
        let fast = if self.is_wide_area { FAST_WAN } else { FAST_LAN };
        plan.network.bandwidth = Some(if self.has_fast_links { fast } else { least + least / 10 });
        plan
    }
}
