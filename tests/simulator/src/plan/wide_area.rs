//! The plan of a wide-area run: few but large requests on slow links with long delays (R24).

use super::{NetworkConditions, Plan};
use crate::options::{Fault, Options};
use pbft_byzantine::{Lie, Strategy};
use pbft_crypto::seeded::Rng;
use pbft_message::{LARGE_BODY_BYTES, Parameters};
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::{Limits, Timing};
use std::collections::BTreeSet;
use std::time::Duration;

/// The range of the sizes of large values. Hashing megabytes would be slow, so the links are slower than real ones instead.
pub const LARGE_VALUE_BYTES: (u64, u64) = (LARGE_BODY_BYTES as u64, 128 << 10);
/// Maximum number of requests in a run.
const MAX_REQUESTS: u64 = 12;

/// Draws a wide-area plan for a tenth of the seeds, if the options allow limited bandwidth.
pub fn draw(seed: u64, options: &Options) -> Option<Plan> {
    let rng = &mut Rng::new(seed ^ 0x5EED_0F9B_F700_000A);
    if !options.faults.contains(&Fault::Bandwidth) || !rng.percent(10) {
        return None;
    }
    let replicas = options.replicas.or(Some(rng.pick(&[4, 4, 7])));
    let requests = Some(options.requests.map_or(MAX_REQUESTS, |requests| requests.min(MAX_REQUESTS)));
    let small = Options { replicas, requests, ..options.clone() };
    let is_calm = rng.percent(50);
    let calm = Options { lies: Vec::new(), faults: BTreeSet::new(), ..small.clone() };
    let mut plan = Plan::draw_local(seed, if is_calm { &calm } else { &small });
    let trickler = Lie::from(Strategy::Trickler);
    if options.lies.contains(&trickler) && rng.percent(30) {
        let replica = if is_calm { Some(rng.pick(&[0, 0, 1])) } else { plan.liars.keys().next().copied() };
        plan.liars.extend(replica.map(|replica| (replica, trickler)));
    }

    let min_bandwidth = rng.pick(&[Bandwidth::new(32 << 10), Bandwidth::WAN]);
    // The links are a quarter faster than the configured minimum.
    let bandwidth = Some(u64::from(min_bandwidth.bytes_per_second()) * 5 / 4 / 1000);
    let one_way = rng.pick(&[25_000, 75_000, 150_000]);
    let (low, high) = plan.network.delay;
    let jitter = if plan.safety.is_zero() { 0 } else { high - low };
    let checkpoint_interval = plan.parameters.checkpoint_interval.min(8);
    Some(Plan {
        is_wide_area: true,
        min_bandwidth,
        parameters: Parameters {
            checkpoint_interval,
            log_window: checkpoint_interval * 2,
            max_request_bytes: 136 << 10,
            max_batch_bytes: rng.pick(&[160 << 10, 320 << 10]),
            ..plan.parameters
        },
        limits: Limits { batch_requests: 64, pending_requests: 1024, pending_bytes: 8 << 20, body_bytes: 32 << 20, ..plan.limits },
        timing: Timing {
            base_timeout: Duration::from_secs(2),
            max_timeout: Duration::from_secs(16),
            heartbeat: Duration::from_millis(400),
            fetch: Duration::from_millis(400),
            ..plan.timing
        },
        network: NetworkConditions { delay: (one_way, one_way + jitter), bandwidth, ..plan.network },
        healed_delay: (one_way, one_way),
        snapshot_bytes: 1 << 20,
        transfer_bytes_per_second: 32 << 20,
        segment_bytes: 512 << 10,
        clients: plan.clients.min(rng.pick(&[2, 4])),
        in_flight: rng.pick(&[1, 2, 4]),
        operations: 1,
        value_bytes: 0,
        think_micros: rng.pick(&[0, 3_000_000]),
        // A client that reaches only one replica is a fault here: its request crosses more links.
        lone_client: plan.lone_client && !is_calm,
        slow_executor: None,
        ..plan
    })
}
