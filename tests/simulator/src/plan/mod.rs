//! The configuration of a run, drawn from its seed: cluster size, limits, workload and faults.
//!
//! A change to the order or number of draws changes the run of every seed. Independent choices use their own generator, seeded with
//! `seed ^ CONSTANT`, so that they do not shift the others.

mod activities;
mod calm;
mod draw;
mod time_lie;
pub mod wide_area;

pub use activities::{APPROVERS, Activities, SMALL_QUOTAS, Workload};
pub use time_lie::{ClockReports, TimeLie};

use crate::options::{Fault, Options};
use pbft_byzantine::{Lie, Strategy};
use pbft_crypto::seeded::Rng;
use pbft_message::{Parameters, SequenceNumber};
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::{Limits, Timing};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Everything that a seed decides before the run begins. Its `Debug` output is the first entry of the trace.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of replicas in the genesis. The maps below name them by their ids in it, which are also their process numbers.
    pub replicas: u32,
    pub activities: Activities,
    pub parameters: Parameters,
    pub limits: Limits,
    pub timing: Timing,
    /// Whether clients send large requests, and the links stay slow after the faults stop.
    pub is_wide_area: bool,
    /// The bandwidth from which replicas and clients compute their deadlines.
    pub min_bandwidth: Bandwidth,
    /// The journal growth between two snapshots, in bytes.
    pub snapshot_bytes: u64,
    /// The rate at which each replica serves state transfers.
    pub transfer_bytes_per_second: u64,
    /// The size of a journal segment.
    pub segment_bytes: u64,
    /// The Byzantine replicas and their strategies.
    pub liars: BTreeMap<u32, Lie>,
    /// The Byzantine replicas that lie about the time. They need not have a strategy.
    pub time_liars: BTreeMap<u32, TimeLie>,
    /// The replicas that lose their disk or have a nondeterministic service. They count as faulty.
    pub replica_faults: BTreeMap<u32, ReplicaFault>,
    /// Correct replicas that stay down, or cut off in one direction, even after the faults stop.
    pub lost: BTreeMap<u32, Outage>,
    /// The replicas whose disk is corrupted, with the kind of damage. They do not lie, but count as faulty.
    pub damaged: BTreeMap<u32, Fault>,
    pub clients: u32,
    /// The number of Byzantine clients. They have the highest client IDs.
    pub lying_clients: u32,
    /// The number of operators. An operator adds and revokes clients during the run, and sends requests in their names.
    pub operators: u32,
    /// The number of requests per client.
    pub requests: u64,
    /// Maximum number of requests in flight per client.
    pub in_flight: u64,
    /// Maximum number of operations per request.
    pub operations: u64,
    /// The size to which clients pad the values that they write, or 0 for no padding.
    pub value_bytes: usize,
    /// Whether the liveness phase ends with a request from a client that reaches only one correct replica.
    pub lone_client: bool,
    /// The range of message delays after the faults stop, in microseconds.
    pub healed_delay: (u64, u64),
    /// The number of distinct keys in the workload.
    pub keys: u64,
    /// Maximum pause before a client's next request.
    pub think_micros: u64,
    pub network: NetworkConditions,
    /// The frequency and mix of environment faults.
    pub trouble: FaultWeights,
    /// For each replica, its clock rate in thousandths and its wall clock offset in microseconds.
    pub clocks: Vec<(u64, i64)>,
    /// The range of durations of a disk sync.
    pub sync_micros: (u64, u64),
    /// A process whose syncs take tens of milliseconds until the faults stop.
    pub slow_disk: Option<u32>,
    /// The time for verifying one signature. If it is zero, frames are handled as they arrive.
    pub signature_time: Duration,
    /// The range of execution times of a batch.
    pub execute_micros: (u64, u64),
    /// A process that executes a few milliseconds slower, so that checkpoints become stable before it reaches them.
    pub slow_executor: Option<u32>,
    /// The replica whose chunk files rot. It stays correct.
    pub rotten_chunks: Option<u32>,
    /// The length of the fault phase. The phase ends earlier if all requests have been answered.
    pub safety: Duration,
}

/// A permanent outage of a correct replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// The replica is down.
    Dead,
    /// The replica receives messages, but its own are dropped.
    ReceiveOnly,
    /// The replica sends messages, but receives none.
    SendOnly,
}

/// A fault of a replica's disk or service. The replica counts towards f (R9, R16).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFault {
    /// The replica restarts with an empty disk.
    Amnesiac {
        /// Whether it ignores recovery responses and votes anyway.
        lies: bool,
    },
    /// The replica restarts from an old copy of its disk.
    Rollback {
        /// Whether it ignores recovery responses and votes anyway.
        lies: bool,
    },
    /// The service makes one extra write, at this sequence number or soon after.
    Nondeterminism(SequenceNumber),
}

impl ReplicaFault {
    /// Whether the replica acts on recovery responses, as an honest replica does.
    pub const fn obeys_recovery(self) -> bool {
        !matches!(self, Self::Amnesiac { lies: true } | Self::Rollback { lies: true })
    }
}

/// The behaviour of all links. Probabilities are in thousandths.
#[derive(Clone, Debug, Default)]
pub struct NetworkConditions {
    /// The probability that a message is dropped.
    pub loss: u64,
    /// The probability that a message arrives twice.
    pub duplication: u64,
    /// The probability that a message arrives again seconds later.
    pub replay: u64,
    /// The range of delays, in microseconds.
    pub delay: (u64, u64),
    /// The probability that a message is delayed by up to 5 seconds, which is ten base timeouts.
    pub late: u64,
    /// The bandwidth of each link in bytes per millisecond, or `None` for no limit.
    pub bandwidth: Option<u64>,
}

/// The relative probability of each environment fault. If all are 0, nothing is injected.
#[derive(Clone, Debug, Default)]
pub struct FaultWeights {
    /// Maximum interval between two faults.
    pub gap_millis: u64,
    pub crash: u64,
    /// All processes crash together.
    pub storm: u64,
    pub partition: u64,
    pub clog: u64,
    pub pause: u64,
    /// All links are restored.
    pub calm: u64,
    pub disk_error: u64,
    pub full_disk: u64,
    pub damage: u64,
}

impl Plan {
    fn draw_local(seed: u64, options: &Options) -> Self {
        let rng = &mut Rng::new(seed ^ 0x5EED_0F9B_F700_0001);
        // Most bugs show up in small clusters after few requests, and such runs are faster.
        let replicas = options.replicas.unwrap_or_else(|| rng.pick(&[4, 4, 4, 4, 4, 4, 4, 4, 4, 5, 5, 6, 6, 7, 7, 7, 7, 10]));
        let requests = options.requests.unwrap_or_else(|| Rng::new(seed ^ 0x5EED_0F9B_F700_0008).pick(&[20, 60, 60, 200]));
        let faulty = replicas.saturating_sub(1) / 3;
        // 30% of the runs have no environment faults, so that Byzantine replicas also meet an otherwise healthy cluster.
        let has_faults = !options.faults.is_empty() && !rng.percent(30);
        // Each run uses a subset of the faults. With all of them at once, hardly any request would be ordered.
        let faults: BTreeSet<Fault> = options.faults.iter().copied().filter(|_| rng.percent(45)).collect();
        let allowed = |fault| faults.contains(&fault);
        let lying = !options.lies.is_empty() && rng.percent(75);
        let mut ids: Vec<u32> = (0..replicas as u32).collect();
        rng.shuffle(&mut ids);
        let destructive: Vec<Fault> = Fault::DESTRUCTIVE.into_iter().filter(|fault| allowed(*fault)).collect();
        let damage = if has_faults && !destructive.is_empty() && rng.percent(30) { rng.between(1, faulty) } else { 0 };
        let liar_count = if lying { rng.between(1, faulty).min(faulty - damage) } else { 0 };
        let shared_lie = rng.percent(50).then(|| pick_lie(rng, options));
        let lies = (0..liar_count).filter_map(|_| shared_lie.flatten().or_else(|| pick_lie(rng, options)));
        let mut lies: Vec<Lie> = lies.collect();
        favour_splicer(&mut Rng::new(seed ^ 0x5EED_0F9B_F700_0009), options, &mut lies, &mut ids);
        make_liar_primary(&mut Rng::new(seed ^ 0x5EED_0F9B_F700_0007), &lies, &mut ids);
        let liars: BTreeMap<u32, Lie> = ids.iter().copied().zip(lies).collect();
        let damaged = ids
            .iter()
            .rev()
            .take(damage as usize)
            .map(|id| (*id, *rng.choose(&destructive).expect("the list is not empty")))
            .collect();
        let spare = faulty - damage - liars.len() as u64;
        let lost_count = if has_faults && allowed(Fault::Crash) && rng.percent(25) { rng.between(0, spare) } else { 0 };
        let lost = ids.iter().skip(liars.len()).take(lost_count as usize);
        let lost = lost.map(|id| (*id, rng.pick(&[Outage::Dead, Outage::ReceiveOnly, Outage::SendOnly]))).collect();

        let checkpoint_interval = rng.pick(&[2, 4, 8, 8, 16]);
        let log_window = checkpoint_interval * rng.pick(&[2, 2, 3, 4]);
        let mut parameters = Parameters {
            checkpoint_interval,
            log_window,
            requests_in_flight: rng.pick(&[8, 32, 256]),
            max_request_bytes: 4096,
            max_operations: 16,
            max_batch_bytes: rng.pick(&[8192, 16_384, 65_536]),
            max_clients: 64,
            max_cached_result_bytes: rng.pick(&[0, 2048, 1 << 20]),
            first_threshold: None,
        };
        let limits = Limits {
            pipeline: rng.pick(&[1, 1, 2, 4]),
            batch_requests: rng.pick(&[1, 4, 16, 64]) as usize,
            execution_lag: rng.pick(&[2, 8, 32]),
            pending_requests: 1024,
            pending_bytes: 1 << 20,
            body_bytes: 8 << 20,
        };
        let (limits, value_bytes) = draw_limits(&mut Rng::new(seed ^ 0x5EED_0F9B_F700_0003), limits);
        if value_bytes > 0 {
            parameters.max_batch_bytes = parameters.max_batch_bytes.min(16_384);
        }
        let clients = rng.between(2, 5) as u32;
        // The reordering strategy needs a client that signs two requests with the same timestamp.
        let reorders = options.faults.contains(&Fault::Clients) && liars.values().any(|lie| lie.strategy == Strategy::Reorderer);
        let mut membership = Rng::new(seed ^ 0x5EED_0F9B_F700_0006);
        let operators = u32::from(membership.percent(30));
        // The limit on clients is either reached soon by an operator's additions, or never.
        parameters.max_clients = (clients + operators) as usize + membership.pick(&[1, 3, 64]);
        let lying_clients = if (allowed(Fault::Clients) && rng.percent(40)) || reorders { 1 } else { 0 };
        let honest = u64::from(clients.saturating_sub(lying_clients)).max(1);
        let clocks = (0..replicas).map(|_| {
            let drifts = has_faults && allowed(Fault::Drift) && rng.percent(50);
            if drifts { (rng.between(800, 1200), rng.between(0, 6_000_000) as i64 - 3_000_000) } else { (1000, 0) }
        });
        let clocks = clocks.collect();
        let safety = Duration::from_millis(if has_faults { rng.pick(&[3000, 8000, 20_000]) } else { 0 });
        let requests = requests / honest;
        // Spread the requests over the fault phase, so that faults do not hit an idle cluster.
        let busy = if liars.is_empty() && !has_faults { 0 } else { rng.pick(&[1_500_000, 3_000_000]) };
        let spread = (busy * 2_u64).checked_div(requests).unwrap_or(0);
        let slow = has_faults && allowed(Fault::SlowDisk) && rng.percent(20);
        let mut execution = Rng::new(seed ^ 0x5EED_0F9B_F700_0007);
        let slow_executor = (liars.is_empty() && execution.percent(40)).then(|| execution.below(replicas) as u32);
        let slow_disk = (has_faults && allowed(Fault::SlowDisk) && execution.percent(30)).then(|| execution.below(replicas) as u32);
        let snapshot_bytes = rng.pick(&[4 << 10, 64 << 10, 256 << 10, 256 << 10, 1 << 20, 1 << 20, 1 << 20, 1 << 20]);
        Self {
            replicas: replicas as u32,
            activities: Activities::NONE,
            time_liars: BTreeMap::new(),
            timing: Timing::default(),
            is_wide_area: false,
            min_bandwidth: Bandwidth::LAN,
            snapshot_bytes: if slow_executor.is_some() { 4 << 10 } else { snapshot_bytes },
            slow_executor,
            rotten_chunks: None,
            slow_disk,
            transfer_bytes_per_second: rng.pick(&[64 << 10, 1 << 20, 32 << 20]),
            segment_bytes: rng.pick(&[4 << 10, 32 << 10, 128 << 10]),
            replica_faults: draw_replica_faults(
                Rng::new(seed ^ 0x5EED_0F9B_F700_0002),
                has_faults,
                allowed,
                &ids[liars.len() + lost_count as usize..(faulty - damage) as usize],
            ),
            liars,
            lost,
            damaged,
            clients,
            lying_clients,
            operators,
            requests,
            in_flight: rng.pick(&[1, 4, 8, 16]).min(parameters.requests_in_flight as u64),
            operations: rng.pick(&[1, 1, if value_bytes > 0 { 1 } else { 3 }]),
            value_bytes,
            lone_client: Rng::new(seed ^ 0x5EED_0F9B_F700_0004).percent(25),
            healed_delay: draw_healed_delay(&mut Rng::new(seed ^ 0x5EED_0F9B_F700_0005), has_faults && replicas <= 7),
            keys: rng.pick(&[1, 3, 12]),
            think_micros: rng.pick(&[spread, spread, spread / 2, 0]),
            network: if has_faults { NetworkConditions::draw(rng, allowed) } else { NetworkConditions::calm() },
            trouble: if has_faults { FaultWeights::draw(rng, allowed) } else { FaultWeights::default() },
            clocks,
            sync_micros: if slow { (500, rng.pick(&[20_000, 120_000])) } else { (80, 400) },
            signature_time: Duration::ZERO,
            execute_micros: rng.pick(&[(5, 50), (5, 50), (100, 4000)]),
            safety,
            parameters,
            limits,
        }
    }

    /// The replicas that count as faulty: Byzantine, with a damaged disk, or with a [`ReplicaFault`].
    pub fn faulty(&self) -> BTreeSet<u32> {
        self.liars
            .keys()
            .chain(self.time_liars.keys())
            .chain(self.damaged.keys())
            .chain(self.replica_faults.keys())
            .copied()
            .collect()
    }

    /// Whether the run has no faults of any kind. Such a run must show no suspicion or evidence.
    pub fn is_faultless(&self) -> bool {
        self.faulty().is_empty() && self.lost.is_empty() && self.safety.is_zero()
    }
}

/// Assigns faults to some of `candidates`, the replicas that may still be faulty without exceeding f.
fn draw_replica_faults(
    mut rng: Rng,
    has_faults: bool,
    allowed: impl Fn(Fault) -> bool,
    candidates: &[u32],
) -> BTreeMap<u32, ReplicaFault> {
    let kinds: Vec<Fault> = [Fault::Amnesiac, Fault::Rollback, Fault::Nondeterminism]
        .into_iter()
        .filter(|fault| has_faults && allowed(*fault))
        .collect();
    let mut replica_faults = BTreeMap::new();
    for id in candidates {
        let (Some(_), true) = (kinds.first(), rng.percent(70)) else { continue };
        let lies = rng.percent(50);
        let fault = match rng.choose(&kinds).expect("the list is not empty") {
            Fault::Amnesiac => ReplicaFault::Amnesiac { lies },
            Fault::Rollback => ReplicaFault::Rollback { lies },
            _ => ReplicaFault::Nondeterminism(SequenceNumber(rng.between(1, 60))),
        };
        replica_faults.insert(*id, fault);
    }
    replica_faults
}

/// In some runs, makes the limits tight and the values large so that the limits are reached. Also returns the value size.
fn draw_limits(rng: &mut Rng, wide: Limits) -> (Limits, usize) {
    if !rng.percent(20) {
        return (wide, 0);
    }
    let tight = Limits { pending_requests: 4, pending_bytes: 4 << 10, body_bytes: 64 << 10, ..wide };
    (tight, rng.pick(&[200, 1000, 3000]))
}

/// In some runs a round trip permanently exceeds the base timeout, so timeouts must grow beyond it (R10).
fn draw_healed_delay(rng: &mut Rng, may_be_slow: bool) -> (u64, u64) {
    if may_be_slow && rng.percent(10) {
        rng.pick(&[(300_000, 400_000), (300_000, 750_000)])
    } else {
        NetworkConditions::calm().delay
    }
}

/// In most runs, makes a liar whose strategy needs the primary role the primary of the first suitable view. It might otherwise
/// never get the role. An intermittent liar is honest in view 0, so view 1 is the first that suits it.
fn make_liar_primary(rng: &mut Rng, lies: &[Lie], ids: &mut [u32]) {
    let leading =
        lies.iter().enumerate().find_map(|(index, lie)| Some((index, lie.strategy.leads()?.max(lie.intermittent.into()))));
    let Some((index, view)) = leading.filter(|_| rng.percent(85)) else { return };
    let Some(primary) = ids.iter().position(|id| *id == view) else { return };
    ids.swap(index, primary);
}

/// Makes the splicer more frequent than other strategies, because it alone tests dozens of validity rules. Some of them
/// need it as the primary of view 1, and others as the primary of view 0.
fn favour_splicer(rng: &mut Rng, options: &Options, lies: &mut [Lie], ids: &mut [u32]) {
    let splicer = Lie::from(Strategy::Splicer);
    if let Some(first) = lies.first_mut().filter(|_| options.lies.contains(&splicer) && rng.percent(10)) {
        *first = splicer;
        let primary = rng.pick(&[0, 1, 1]);
        ids.swap(0, ids.iter().position(|id| *id == primary).unwrap_or(0));
    }
}

/// Draws two lies and prefers one that is not intermittent, because an intermittent liar stays honest in many runs.
fn pick_lie(rng: &mut Rng, options: &Options) -> Option<Lie> {
    let drawn = [rng.choose(&options.lies)?, rng.choose(&options.lies)?];
    drawn.into_iter().copied().min_by_key(|lie| lie.intermittent)
}

impl NetworkConditions {
    pub fn calm() -> Self {
        Self { delay: (100, 900), ..Self::default() }
    }

    fn draw(rng: &mut Rng, allowed: impl Fn(Fault) -> bool) -> Self {
        let slow = allowed(Fault::Delay) && rng.percent(50);
        Self {
            loss: if allowed(Fault::Loss) { rng.pick(&[0, 0, 10, 50, 150, 400]) } else { 0 },
            duplication: if allowed(Fault::Duplication) { rng.pick(&[0, 0, 20, 100, 500]) } else { 0 },
            replay: if allowed(Fault::Duplication) { rng.pick(&[0, 0, 10, 50]) } else { 0 },
            delay: if slow { rng.pick(&[(100, 5000), (100, 60_000), (5000, 250_000)]) } else { (100, 900) },
            late: if slow { rng.pick(&[0, 5, 30]) } else { 0 },
            bandwidth: (allowed(Fault::Bandwidth) && rng.percent(20)).then(|| rng.pick(&[100, 1000])),
        }
    }
}

impl FaultWeights {
    fn draw(rng: &mut Rng, allowed: impl Fn(Fault) -> bool) -> Self {
        let mut weight = |fault, max| if allowed(fault) { rng.between(0, max) } else { 0 };
        Self {
            crash: weight(Fault::Crash, 6),
            storm: weight(Fault::Crash, 1),
            partition: weight(Fault::Partition, 4),
            clog: weight(Fault::Clog, 3),
            pause: weight(Fault::Pause, 3),
            calm: 2,
            disk_error: weight(Fault::DiskError, 4),
            full_disk: weight(Fault::FullDisk, 4),
            damage: weight(Fault::RottenDisk, 4) + weight(Fault::MisdirectedWrite, 4) + weight(Fault::LostWrite, 4),
            gap_millis: rng.pick(&[200, 600, 2000]),
        }
    }
}
