//! The plan from which runs with a script of their own start.

use super::{Activities, FaultWeights, NetworkConditions, Plan};
use pbft_message::Parameters;
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::{Limits, Timing};
use std::collections::BTreeMap;
use std::time::Duration;

impl Plan {
    /// A cluster with the default settings, without faults or requests.
    pub fn calm(replicas: u32) -> Self {
        Self {
            replicas,
            parameters: Parameters::default(),
            limits: Limits::default(),
            timing: Timing::default(),
            is_wide_area: false,
            min_bandwidth: Bandwidth::LAN,
            snapshot_bytes: 64 << 10,
            transfer_bytes_per_second: 32 << 20,
            segment_bytes: 16 << 10,
            activities: Activities::NONE,
            liars: BTreeMap::new(),
            time_liars: BTreeMap::new(),
            replica_faults: BTreeMap::new(),
            lost: BTreeMap::new(),
            damaged: BTreeMap::new(),
            clients: 2,
            lying_clients: 0,
            operators: 0,
            requests: 0,
            in_flight: 8,
            operations: 1,
            value_bytes: 0,
            lone_client: false,
            healed_delay: NetworkConditions::calm().delay,
            keys: 3,
            think_micros: 4000,
            network: NetworkConditions::calm(),
            trouble: FaultWeights::default(),
            clocks: Vec::new(),
            sync_micros: (80, 400),
            signature_time: Duration::ZERO,
            execute_micros: (5, 50),
            slow_executor: None,
            rotten_chunks: None,
            slow_disk: None,
            safety: Duration::ZERO,
        }
    }
}
