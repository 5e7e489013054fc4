//! The state of one simulated replica process: its disk, its clock and, while it runs, the daemon's real components.

use crate::checks::{Blame, Replay};
use crate::plan::{Plan, ReplicaFault, TimeLie};
use crate::program::LedgerProgram;
use crate::service::new_service;
use crate::world::costs::CostMeter;
use crate::world::disk::SharedDisk;
use crate::world::frame::Frame;
use crate::world::ingress::Ingress;
use crate::world::seat::Seat;
use pbft_byzantine::{Context, Lie};
use pbft_crypto::seeded::Rng;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{Authenticator, Board, Chain, ClientId, Epoch, ReplicaId, SequenceNumber, Signer, StableCertificate};
use pbft_protocol::agreement::{Config, NonVotingReason, Replica, Unpersisted, verify_records};
use pbft_protocol::execution::FrozenState;
use pbft_protocol::service::RunnerSetup;
use pbft_protocol::service::Service;
use pbft_protocol::{Now, Outbound};
use pbft_replica::{
    Attester, ExecutionStage, ExecutorCommand, Fetches, JournalWriter, Reads, Recovered, RecoveryError, ServiceQueries, Throttle,
    recover,
};
use pbft_storage::{DEFAULT_CACHE_BYTES, Identity, Journal, MemoryDisk, Snapshots};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The wall clock time at the start of a run, in microseconds since 1970.
pub const WALL_AT_START: u64 = 1_700_000_000_000_000;

/// The sizes of the chunk files' cache. They differ between replicas and between starts, which must not affect any result.
const CACHE_BYTES: [u64; 3] = [0, 4 << 10, DEFAULT_CACHE_BYTES];

/// One process of a replica, running or not. Twins are two processes with the same key.
pub struct Process {
    /// The number of the process. For a replica of the genesis, it is also the first id.
    pub index: u32,
    pub correct: bool,
    pub key: PublicKey,
    pub secret: SecretKey,
    /// The key that a proposed rotation brings in.
    pub next_secret: Option<SecretKey>,
    /// The authenticator has the chain that the process is given at each start.
    pub config: Config,
    /// The model of what a replay of its disk would reach.
    pub replay: Replay,
    /// The sequence number of the last snapshot that it reported as durable, or 0.
    pub saved_snapshot: u64,
    pub identity: Identity,
    pub disk: SharedDisk,
    pub running: Option<Box<Running>>,
    /// Incremented at each start, so that events scheduled before a crash can be ignored.
    pub incarnation: u64,
    /// The Byzantine strategy and its seed.
    lie: Option<(Lie, u64)>,
    /// The strategy's hook, which rewrites the process's traffic.
    pub outbound: Option<Outbound>,
    /// The epoch for which the hook was built.
    outbound_epoch: Option<Epoch>,
    pub time_lie: TimeLie,
    /// A liar with this flag never pads to the end of an epoch, proposes beyond it, and ignores its own removal.
    pub ignores_changes: bool,
    /// It has left the cluster for good.
    pub is_gone: bool,
    pub paused: bool,
    /// The factor by which its executor is slower than the fastest.
    pub slowness: u32,
    pub ingress: Ingress,
    pub costs: CostMeter,
    /// The number of steps left before a scheduled crash.
    pub steps_until_crash: Option<u64>,
    /// The speed of the monotonic clock, in thousandths of real time.
    pub clock_rate: u64,
    /// The offset of the wall clock, in microseconds.
    pub wall_error: i64,
    pub started_at: Duration,
    /// True until the initial journal has been created.
    pub is_new: bool,
    /// Set if the disk was damaged since the last successful start.
    pub before_damage: Option<JournalBeforeDamage>,
    /// Set once a chunk file was damaged. A start may then find no usable snapshot.
    pub has_rotten_chunks: bool,
    /// Whether the replica acts on recovery responses (R16). Byzantine replicas ignore them.
    pub obeys_recovery: bool,
    /// An earlier copy of the disk, for a rollback.
    pub disk_copy: Option<MemoryDisk>,
    /// The sequence number at which the service will diverge from those of the other replicas.
    pub diverges_at: Option<SequenceNumber>,
    /// An operator has been called because the replica halted.
    pub operator_called: bool,
    /// The operator has repaired the replica or made it a learner, so it follows the cluster again.
    pub is_repaired: bool,
    pub is_learner: bool,
    /// The postings that it has saved (R36).
    pub postings: Board,
}

/// A running replica: the daemon's real components and the work that its threads have in progress.
pub struct Running {
    pub replica: Replica,
    /// The seats of the consensus thread with ingress, of the journal thread and of the executor thread.
    pub core: Rc<Seat>,
    pub journal: Rc<Seat>,
    pub executor: Rc<Seat>,
    /// The epochs of the last record that the core produced, of the last durable one, and of the last compaction point.
    pub recorded_epoch: Epoch,
    pub durable_epoch: Epoch,
    pub compacted_epoch: Epoch,
    /// It has executed a change and has no hand-off yet.
    pub is_ending: bool,
    /// It has sent a vote in the core's epoch.
    pub has_voted: bool,
    pub blame: Blame,
    pub writer: JournalWriter<SharedDisk>,
    /// The group of records that is being written. Later records wait for the next sync.
    pub syncing: Option<Unpersisted>,
    /// The disk is full, so the consensus core is suspended.
    pub blocked_on_disk: bool,
    /// Evidence that arrived while the core was suspended, with its sender. It is kept because it is sent only once (R17).
    pub deferred: Vec<(u32, Rc<Frame>)>,
    pub execution: ExecutionStage<Box<dyn Service>, SharedDisk>,
    /// The clients that may connect.
    pub authorised: BTreeMap<ClientId, PublicKey>,
    pub commands: VecDeque<Command>,
    pub executing: bool,
    pub snapshots: Snapshots<SharedDisk>,
    pub saving: Option<(FrozenState, StableCertificate)>,
    pub last_snapshot_bytes: u64,
    /// The last snapshot failed on a full disk, and the state in `saving` awaits a retry.
    pub snapshot_retry: bool,
    pub throttle: Throttle,
    /// The waiting queries of each client.
    pub queries: ServiceQueries<u32>,
    pub fetches: Fetches<u32>,
    pub reads: Reads<u32>,
    pub attester: Attester<u32>,
    /// The barrier of each read that has arrived, by client and nonce.
    pub barriers: BTreeMap<(u32, u64), SequenceNumber>,
    /// The local time at which the next clock report is due.
    pub report_at: Option<Duration>,
}

/// An entry in the executor's queue.
pub enum Command {
    Own(ExecutorCommand),
    /// A peer's message, whose sender has an id of this epoch.
    FromPeer(Epoch, ExecutorCommand),
    EnterEpoch(Chain),
}

/// The contents of a journal before its disk was damaged.
#[derive(Debug)]
pub struct JournalBeforeDamage {
    pub records: Vec<Vec<u8>>,
    pub frames: u64,
    /// The journal was not sealed, so the loss of its last frame is undetectable: zeroed sectors look as if never written.
    pub may_lose_last: bool,
    /// A description of the damage.
    pub damage: String,
}

impl Process {
    pub fn new(index: u32, secret: SecretKey, correct: bool, plan: &Plan, authenticator: &Authenticator) -> Self {
        let identity = Identity { cluster: authenticator.chain().cluster_id(), owner: secret.public() };
        let config = Config { authenticator: authenticator.clone(), timing: plan.timing.clone(), limits: plan.limits.clone() };
        let (clock_rate, wall_error) = plan.clocks.get(index as usize).copied().unwrap_or((1000, 0));
        Self {
            index,
            correct,
            key: secret.public(),
            secret,
            next_secret: None,
            config,
            replay: Replay::default(),
            saved_snapshot: 0,
            identity,
            disk: SharedDisk::default(),
            running: None,
            incarnation: 0,
            lie: None,
            outbound: None,
            outbound_epoch: None,
            time_lie: plan.time_liars.get(&index).copied().unwrap_or_default(),
            ignores_changes: false,
            is_gone: false,
            paused: false,
            slowness: 1,
            ingress: Ingress::default(),
            costs: CostMeter::default(),
            steps_until_crash: None,
            clock_rate,
            wall_error,
            started_at: Duration::ZERO,
            is_new: true,
            before_damage: None,
            has_rotten_chunks: false,
            obeys_recovery: correct || plan.replica_faults.contains_key(&index),
            disk_copy: None,
            diverges_at: match plan.replica_faults.get(&index) {
                Some(ReplicaFault::Nondeterminism(at)) => Some(*at),
                _ => None,
            },
            operator_called: false,
            is_repaired: false,
            is_learner: false,
            postings: Board::default(),
        }
    }

    pub fn set_lie(&mut self, lie: Option<Lie>, rng: &mut Rng) {
        self.lie = lie.map(|lie| (lie, rng.next_u64()));
        self.ignores_changes = lie.is_some() && rng.percent(50);
    }

    /// The signer for a seat of this process.
    pub fn signer(&self, seat: &Seat) -> Signer {
        seat.authenticator.signer(seat.id, self.secret.clone())
    }

    /// Builds a liar's hook for the epoch of `seat`. A restart in the same epoch keeps the hook, and with it what the liar has seen.
    pub fn take_seat(&mut self, seat: &Seat) {
        if let Some((lie, seed)) = self.lie.filter(|_| self.outbound_epoch.replace(seat.epoch()) != Some(seat.epoch())) {
            let context = Context { authenticator: seat.authenticator.clone(), signer: self.signer(seat), seed };
            self.outbound = Some(lie.outbound(&context));
        }
    }

    pub fn next_key(&self) -> Option<PublicKey> {
        self.next_secret.as_ref().map(SecretKey::public)
    }

    /// Takes the new keys and the chain, if that has admitted them. Returns whether it has.
    pub fn rotate_keys(&mut self, chain: &Chain) -> bool {
        let Some(secret) = self.next_secret.take_if(|next| chain.head().has_listed(next.public())) else { return false };
        (self.key, self.secret) = (secret.public(), secret);
        self.config.authenticator = self.config.authenticator.with_chain(chain.clone());
        true
    }

    /// The reading of the process's wall clock at simulated time `at`, in microseconds since 1970.
    pub fn wall_clock(&self, at: Duration) -> u64 {
        (WALL_AT_START + at.as_micros() as u64).saturating_add_signed(self.wall_error)
    }

    /// The clocks that the core reads at simulated time `at`. A liar's wall clock is the time that it proposes.
    pub fn now(&self, at: Duration) -> Now {
        let elapsed = at.saturating_sub(self.started_at).as_micros() as u64;
        Now { monotonic: Duration::from_micros(elapsed * self.clock_rate / 1000), wall: self.time_lie.time.at(self.wall_clock(at)) }
    }

    /// The simulated time at which the monotonic clock reads `local`, rounded up to whole microseconds.
    pub fn simulated_time(&self, local: Duration) -> Duration {
        let micros = (local.as_nanos() as u64).div_ceil(1000);
        self.started_at + Duration::from_micros((micros * 1000).div_ceil(self.clock_rate))
    }

    /// Recovers the replica from its disk, as the daemon does.
    pub fn start(&mut self, at: Duration, plan: &Plan) -> Result<(), RecoveryError> {
        self.started_at = at;
        self.incarnation += 1;
        if self.is_new {
            // Key generation creates the journal before the daemon first runs.
            self.disk.clear_failure();
            self.disk.set_free_space(None);
            Journal::create(self.disk.clone(), &self.identity, &[self.index as u8; 32], plan.segment_bytes)
                .expect("the disk is sound");
            // An interrupted key generation leaves no journal to recover.
            self.disk.take_samples();
            self.is_new = false;
        }
        let authenticator = self.config.authenticator.clone();
        let defect = plan.activities.program_defect.filter(|(replica, _)| *replica == self.index).map(|(_, defect)| defect);
        let program = LedgerProgram { replica: self.index, shares_writes: plan.activities.program_shares_writes, defect };
        let service = new_service(authenticator.genesis(), program, self.diverges_at);
        let disks = (self.disk.clone(), self.disk.clone(), self.disk.clone());
        // Recovery finds the id of the key.
        let signer = authenticator.signer(ReplicaId(0), self.secret.clone());
        let recovered = recover(disks, &self.identity, service, self.config.clone(), signer, self.now(at), verify_records)?;
        let Recovered { journal, snapshots, fetched, executor, mut replica, damaged, diverged, .. } = recovered;
        let may_diverge = !self.correct || self.diverges_at.is_some() || self.is_repaired;
        assert!(may_diverge || diverged.is_none(), "the replay of an ended epoch differs from its hand-off at {diverged:?}");
        // No crash or full disk may look like a damaged or missing snapshot.
        if let Some(error) = damaged.filter(|_| self.correct && !self.has_rotten_chunks) {
            return Err(error.into());
        }
        let cache_bytes = CACHE_BYTES[(self.index as usize + self.incarnation as usize) % CACHE_BYTES.len()];
        snapshots.chunk_files().into_iter().for_each(|files| files.set_cache_bytes(cache_bytes));
        let seat = Seat::new(&authenticator, replica.chain(), self.key);
        self.take_seat(&seat);
        let mut execution = ExecutionStage::new(executor, seat.peers(), fetched, plan.transfer_bytes_per_second);
        replica.set_min_bandwidth(plan.min_bandwidth);
        execution.set_min_bandwidth(plan.min_bandwidth);
        execution.start_runner(RunnerSetup {
            replica: self.secret.public(),
            clock_drift: plan.timing.clock_drift,
            wake: Arc::new(|| {}),
        });
        self.running = Some(Box::new(Running {
            replica,
            recorded_epoch: seat.epoch(),
            durable_epoch: seat.epoch(),
            compacted_epoch: seat.epoch(),
            core: seat.clone(),
            journal: seat.clone(),
            executor: seat,
            is_ending: false,
            has_voted: false,
            blame: Blame::default(),
            writer: JournalWriter::new(journal),
            syncing: None,
            blocked_on_disk: false,
            deferred: Vec::new(),
            authorised: execution.authorised(),
            execution,
            commands: VecDeque::new(),
            executing: false,
            snapshots,
            saving: None,
            last_snapshot_bytes: 0,
            snapshot_retry: false,
            throttle: Throttle::default(),
            queries: ServiceQueries::default(),
            fetches: Fetches::default(),
            reads: Reads::default(),
            attester: Attester::new(self.secret.clone()),
            barriers: BTreeMap::new(),
            report_at: None,
        }));
        Ok(())
    }

    /// The core, if the process is running.
    pub fn replica(&self) -> Option<&Replica> {
        self.running.as_ref().map(|running| &running.replica)
    }

    /// Whether the process is running, has finished recovery and has not retired, so that its core handles messages.
    pub fn participates(&self) -> bool {
        let is_recovering = |replica: &Replica| replica.non_voting_reason() == Some(NonVotingReason::Recovering);
        self.replica().is_some_and(|replica| !is_recovering(replica) && replica.retirement().is_none())
    }

    /// The simulated time of the next timeout of the core, the executor, the clock reports or the program.
    pub fn next_timeout(&self) -> Option<Duration> {
        let running = self.running.as_ref().filter(|_| !self.paused)?;
        let core = running.replica.poll_timeout().filter(|_| !running.blocked_on_disk);
        let times = core
            .into_iter()
            .chain(running.execution.poll_timeout())
            .chain(running.report_at)
            .chain(running.execution.runner_timeout());
        times.min().map(|local| self.simulated_time(local))
    }
}
