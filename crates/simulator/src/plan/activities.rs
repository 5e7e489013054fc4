//! The part of a plan that says what clients and operators do besides ordinary requests.

use super::{NetworkConditions, Plan, TimeLie};
use crate::genesis::APPROVERS;
use crate::options::Options;
use pbft_byzantine::{Lie, Strategy};
use pbft_message::{DEFAULT_QUOTA_BYTES, ServiceSettings};
use pbft_random::Rng;
use pbft_services::kv::NEWEST_STORE_VERSION;
use std::time::Duration;

/// Quotas that a workload reaches.
pub const SMALL_QUOTAS: [u64; 3] = [1 << 10, 2 << 10, 4 << 10];

/// The activities that a run is certain to have. It draws the others as any run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    Any,
    /// Several changes, with reads and receipts.
    Membership,
    /// Watches, leases and locks for a long time.
    Store,
}

#[derive(Clone, Debug)]
pub struct Activities {
    /// The store's version and quota in the genesis.
    pub store: ServiceSettings,
    /// The number of changes that the operators make (R22).
    pub changes: u64,
    /// Whether clients also read without ordering (R21) and ask for receipts (R27).
    pub has_queries: bool,
    /// Whether clients coalesce their operations.
    pub coalesces: bool,
    /// The number of clients that are also gateways, with watches, leases and locks (R25, R26). They have the lowest ids.
    pub gateways: u32,
    /// How long the gateways work from the start of the run, and at least once the faults have stopped.
    pub gateway_times: (Duration, Duration),
    /// Whether copies of the disks are restored and salvaged during the run.
    pub salvages: bool,
}

impl Activities {
    /// Only ordinary requests, on the newest store.
    pub const NONE: Self = Self {
        store: ServiceSettings { version: NEWEST_STORE_VERSION, quota_bytes: DEFAULT_QUOTA_BYTES },
        changes: 0,
        has_queries: false,
        coalesces: false,
        gateways: 0,
        gateway_times: (Duration::ZERO, Duration::ZERO),
        salvages: false,
    };

    /// Whether clients or operators have anything to do at regular intervals.
    pub const fn needs_ticks(&self) -> bool {
        self.changes > 0 || self.has_queries || self.gateways > 0 || self.salvages
    }
}

/// Draws the activities of a plan, and gives some of its liars the lies that bear on them.
pub fn add(plan: &mut Plan, rng: &mut Rng, options: &Options, workload: Workload) {
    // The release that speaks only wire version 1 also has only store version 1.
    let version = match rng.below(16) {
        _ if !plan.old_replicas.is_empty() => 1,
        0 => 1,
        1 | 2 => 2,
        _ => NEWEST_STORE_VERSION,
    };
    // Every watch gets every value from every replica, which the links of a wide-area run could not carry.
    let has_gateways = workload == Workload::Store || (!plan.is_wide_area && rng.percent(20));
    let upgrades = version < NEWEST_STORE_VERSION && (rng.percent(50) || (has_gateways && version == 1));
    let changes = match workload {
        Workload::Membership => rng.between(2, 5),
        _ if rng.percent(22) => rng.between(1, 4),
        _ => upgrades.into(),
    };
    let quota_bytes = if workload != Workload::Store && rng.percent(8) { rng.pick(&SMALL_QUOTAS) } else { DEFAULT_QUOTA_BYTES };
    let calm_time = Duration::from_secs(if workload == Workload::Store { 9 } else { rng.pick(&[1, 3, 5]) });
    plan.activities = Activities {
        store: ServiceSettings { version, quota_bytes },
        changes,
        has_queries: workload != Workload::Any || rng.percent(if changes > 0 { 60 } else { 25 }),
        coalesces: !plan.is_wide_area && rng.percent(40),
        gateways: if has_gateways { (plan.clients - plan.lying_clients).min(3) } else { 0 },
        gateway_times: (rng.micros(2_000_000, 8_000_000), calm_time),
        salvages: rng.percent(if changes > 0 { 50 } else { 20 }),
    };
    plan.parameters.max_clients += if changes > 0 { APPROVERS.len() } else { 0 };
    favour_wrong_replier(plan, rng, options);
    if has_gateways {
        add_time_lies(plan, rng);
        // With about one batch a second, tiny batches could not even carry the replicas' clock reports.
        if plan.healed_delay != NetworkConditions::calm().delay {
            plan.limits.batch_requests = 64;
        }
    }
}

/// Only one strategy answers queries falsely, so runs with queries draw it more often.
fn favour_wrong_replier(plan: &mut Plan, rng: &mut Rng, options: &Options) {
    let (lie, activities) = (Lie::from(Strategy::WrongReplier), &plan.activities);
    if (activities.has_queries || activities.gateways > 0) && options.lies.contains(&lie) && rng.percent(30) {
        plan.liars.values_mut().filter(|old| old.strategy != Strategy::Trickler).for_each(|old| *old = lie);
    }
}

/// Lets most liars also lie about the time. Some then send honest messages, so that they stay primary for long.
fn add_time_lies(plan: &mut Plan, rng: &mut Rng) {
    for liar in plan.liars.keys().copied().collect::<Vec<_>>() {
        if rng.percent(30) {
            continue;
        }
        let is_subtle = rng.percent(50);
        let is_first_free = !plan.faulty().contains(&0) && !plan.lost.contains_key(&0);
        if is_subtle {
            plan.liars.remove(&liar);
        }
        plan.time_liars.insert(if is_subtle && is_first_free { 0 } else { liar }, TimeLie::draw(rng));
    }
}
