//! Draws a whole plan: a local or wide-area cluster, and then its activities.

use super::activities::{APPROVERS, Activities, SMALL_QUOTAS, Workload};
use super::{NetworkConditions, Plan, ReplicaFault, TimeLie, wide_area};
use crate::options::{Fault, Options};
use crate::program::{Defect, QUOTA_BYTES};
use pbft_byzantine::{Lie, Strategy};
use pbft_crypto::seeded::Rng;
use pbft_message::{DEFAULT_QUOTA_BYTES, FAST_PATH_PROTOCOL, NEWEST_PROTOCOL, ServiceSettings};
use pbft_services::kv::NEWEST_STORE_VERSION;
use std::time::Duration;

impl Plan {
    #[cfg(test)]
    pub fn draw(seed: u64, options: &Options) -> Self {
        Self::draw_for(Workload::Any, seed, options)
    }

    pub fn draw_for(workload: Workload, seed: u64, options: &Options) -> Self {
        let wide_area = matches!(workload, Workload::Any | Workload::Membership).then(|| wide_area::draw(seed, options)).flatten();
        let mut plan = wide_area.unwrap_or_else(|| Self::draw_local(seed, options));
        let rng = &mut Rng::new(seed ^ 0x5EED_0F9B_F700_000C);
        match workload {
            Workload::Program => add_program(&mut plan, rng, options),
            _ => add_activities(&mut plan, rng, options, workload),
        }
        let rng = &mut Rng::new(seed ^ 0x5EED_0F9B_F700_000E);
        favour_bad_signer(&mut plan, rng, options);
        // Accounts would displace the gateways and the old versions.
        let has_room = !plan.is_wide_area && plan.activities.gateways == 0 && plan.activities.store == Activities::NONE.store;
        if workload == Workload::Accounts || (workload == Workload::Any && has_room && rng.percent(16)) {
            add_accounts(&mut plan);
            plan.activities.has_founders = rng.percent(30);
        }
        plan.activities.has_organisations = workload == Workload::Membership && seed % 4 == 1;
        add_learner(&mut plan, &mut Rng::new(seed ^ 0x5EED_0F9B_F700_000F), options);
        plan.rotten_chunks = draw_rotten_chunks(&plan, &mut Rng::new(seed ^ 0x5EED_0F9B_F700_000D), options);
        plan
    }
}

/// Draws the activities of a plan, and gives some of its liars the lies that bear on them.
fn add_activities(plan: &mut Plan, rng: &mut Rng, options: &Options, workload: Workload) {
    let version = match rng.below(16) {
        0 => 1,
        1 | 2 => 2,
        3 => 3,
        4 => 4,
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
        protocol: protocol_with(version),
        changes,
        has_queries: workload != Workload::Any || rng.percent(if changes > 0 { 60 } else { 25 }),
        coalesces: !plan.is_wide_area && rng.percent(40),
        gateways: if has_gateways { (plan.clients - plan.lying_clients).min(3) } else { 0 },
        gateway_time: rng.micros(2_000_000, 8_000_000),
        calm_gateway_time: calm_time,
        salvages: rng.percent(if changes > 0 { 50 } else { 20 }),
        ..Activities::NONE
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

/// The protocol version of a cluster with this store. An earlier store was started by a release with an earlier protocol.
const fn protocol_with(store_version: u32) -> u16 {
    match store_version {
        1 | 2 => 1,
        3 | 4 => FAST_PATH_PROTOCOL,
        _ => NEWEST_PROTOCOL,
    }
}

/// Replaces the store by the ledger, with reads and salvages.
fn add_program(plan: &mut Plan, rng: &mut Rng, options: &Options) {
    plan.activities = Activities {
        store: ServiceSettings { version: 1, quota_bytes: QUOTA_BYTES as u64 },
        protocol: NEWEST_PROTOCOL,
        has_program: true,
        program_shares_writes: rng.percent(30),
        has_queries: true,
        coalesces: rng.percent(40),
        salvages: rng.percent(50),
        ..Activities::NONE
    };
    // The reference model knows the roles of added clients only for the store.
    plan.operators = 0;
    favour_wrong_replier(plan, rng, options);
    if rng.percent(50) {
        plan.liars.values_mut().for_each(|lie| *lie = Strategy::FalseReporter.into());
    }
    plan.replica_faults.retain(|_, fault| !matches!(fault, ReplicaFault::Nondeterminism(_)));
    add_faulty_program(plan, rng, options);
}

/// In most runs with faults and fewer than f unreliable replicas, gives one more replica a program that is wrong.
fn add_faulty_program(plan: &mut Plan, rng: &mut Rng, options: &Options) {
    let is_reliable = |id: &u32| !plan.faulty().contains(id) && !plan.lost.contains_key(id);
    let (reliable, unreliable): (Vec<u32>, Vec<u32>) = (0..plan.replicas).partition(is_reliable);
    let has_room = (unreliable.len() as u32) < (plan.replicas - 1) / 3;
    let is_allowed = options.faults.contains(&Fault::Nondeterminism) && !plan.safety.is_zero();
    if has_room && is_allowed && rng.percent(70) {
        let replica = *rng.choose(&reliable).expect("most replicas are reliable");
        plan.activities.program_defect = Some((replica, rng.pick(&[Defect::DoesNotStart, Defect::Erratic, Defect::Erratic])));
    }
}

/// Replaces the gateways by enough clients for several accounts, on the few keys that the model of their rights knows.
fn add_accounts(plan: &mut Plan) {
    plan.activities = Activities { store: Activities::NONE.store, gateways: 0, has_accounts: true, ..plan.activities };
    plan.activities.has_queries = true;
    (plan.clients, plan.keys) = (plan.lying_clients + 5, 8);
    // With about one batch a second, tiny batches could not carry the clock reports.
    (plan.parameters.max_clients, plan.limits.batch_requests) = (64, 64);
}

/// In many runs with changes, lets a replica become a learner first. If f replicas are faulty already, it is one of those instead.
fn add_learner(plan: &mut Plan, rng: &mut Rng, options: &Options) {
    let is_wanted = plan.activities.changes > 0 && options.faults.contains(&Fault::Amnesiac) && !plan.is_wide_area;
    if !is_wanted || !rng.percent(30) {
        return;
    }
    let is_reliable = |id: &u32| !plan.faulty().contains(id) && !plan.lost.contains_key(id);
    let (reliable, unreliable): (Vec<u32>, Vec<u32>) = (0..plan.replicas).partition(is_reliable);
    let has_room = (unreliable.len() as u32) < (plan.replicas - 1) / 3;
    let learner = *rng.choose(if has_room { &reliable } else { &unreliable }).expect("f is at least 1");
    plan.liars.remove(&learner);
    plan.time_liars.remove(&learner);
    plan.damaged.remove(&learner);
    plan.lost.remove(&learner);
    plan.replica_faults.insert(learner, ReplicaFault::Amnesiac { lies: false });
    plan.activities.learner = Some(learner);
}

/// In some runs with faults, chooses a correct replica whose chunk files rot.
fn draw_rotten_chunks(plan: &Plan, rng: &mut Rng, options: &Options) -> Option<u32> {
    let is_reliable = |id: &u32| !plan.faulty().contains(id) && !plan.lost.contains_key(id);
    let candidates: Vec<u32> = (0..plan.replicas).filter(is_reliable).collect();
    let has_fault = options.faults.contains(&Fault::RottenChunk) && !plan.safety.is_zero() && rng.percent(25);
    rng.choose(&candidates).copied().filter(|_| has_fault)
}

/// A replica lets a peer's invalid votes wait only until it finds one, so each run tests that just a few times (R33).
fn favour_bad_signer(plan: &mut Plan, rng: &mut Rng, options: &Options) {
    let lie = Lie::from(Strategy::BadSigner);
    let replaceable = plan.liars.values_mut().rfind(|old| !matches!(old.strategy, Strategy::Trickler | Strategy::Splicer));
    if let Some(old) = replaceable.filter(|_| options.lies.contains(&lie) && rng.percent(12)) {
        *old = lie;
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
