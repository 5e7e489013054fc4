//! The state of one simulated replica process: its disk, its clock and, while it runs, the daemon's real components.

use crate::genesis::replica_key;
use crate::plan::{Plan, ReplicaFault};
use crate::service::TestService;
use crate::world::disk::SharedDisk;
use crate::world::frame::Frame;
use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, ClientId, ReplicaId, SequenceNumber, Signer, StableCertificate};
use pbft_protocol::agreement::{Config, NonVotingReason, Replica, Unpersisted, verify_records};
use pbft_protocol::execution::FrozenState;
use pbft_protocol::{Now, Outbound};
use pbft_replica::{Execution, ExecutorCommand, JournalWriter, Recovered, RecoveryError, Throttle, recover};
use pbft_services::kv::KeyValueStore;
use pbft_storage::{Identity, Journal, MemoryDisk, Snapshots};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// The wall clock time at the start of a run, in microseconds since 1970.
pub const WALL_AT_START: u64 = 1_700_000_000_000_000;

/// One process of a replica, running or not. Twins are two processes with the same ID.
pub struct Process {
    pub id: ReplicaId,
    pub correct: bool,
    pub config: Config,
    pub signer: Signer,
    pub identity: Identity,
    pub disk: SharedDisk,
    pub running: Option<Box<Running>>,
    /// Incremented at each start, so that events scheduled before a crash can be ignored.
    pub incarnation: u64,
    /// The Byzantine strategy that rewrites the process's traffic.
    pub outbound: Option<Outbound>,
    pub paused: bool,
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
}

/// A running replica: the daemon's real components and the work that its threads have in progress.
pub struct Running {
    pub replica: Replica,
    pub writer: JournalWriter<SharedDisk>,
    /// The group of records that is being written. Later records wait for the next sync.
    pub syncing: Option<Unpersisted>,
    /// The disk is full, so the consensus core is suspended.
    pub blocked_on_disk: bool,
    /// Evidence that arrived while the core was suspended, with its sender. It is kept because it is sent only once (R17).
    pub deferred: Vec<(u32, Rc<Frame>)>,
    pub execution: Execution<TestService, SharedDisk>,
    /// The clients that may connect.
    pub authorised: BTreeMap<ClientId, PublicKey>,
    pub commands: VecDeque<ExecutorCommand>,
    pub executing: bool,
    pub snapshots: Snapshots<SharedDisk>,
    pub saving: Option<(FrozenState, StableCertificate)>,
    pub last_snapshot_bytes: u64,
    /// The last snapshot failed on a full disk, and the state in `saving` awaits a retry.
    pub snapshot_retry: bool,
    pub throttle: Throttle,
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
    pub fn new(id: u32, correct: bool, plan: &Plan, authenticator: &Authenticator) -> Self {
        let key = replica_key(id);
        let identity = Identity { cluster: authenticator.genesis().cluster_id(), owner: key.public() };
        let config = Config { authenticator: authenticator.clone(), timing: plan.timing.clone(), limits: plan.limits.clone() };
        let (clock_rate, wall_error) = plan.clocks.get(id as usize).copied().unwrap_or((1000, 0));
        Self {
            id: ReplicaId(id),
            correct,
            config,
            signer: authenticator.signer(ReplicaId(id), key),
            identity,
            disk: SharedDisk::default(),
            running: None,
            incarnation: 0,
            outbound: None,
            paused: false,
            steps_until_crash: None,
            clock_rate,
            wall_error,
            started_at: Duration::ZERO,
            is_new: true,
            before_damage: None,
            obeys_recovery: correct || plan.replica_faults.contains_key(&id),
            disk_copy: None,
            diverges_at: match plan.replica_faults.get(&id) {
                Some(ReplicaFault::Nondeterminism(at)) => Some(*at),
                _ => None,
            },
            operator_called: false,
            is_repaired: false,
            is_learner: false,
        }
    }

    /// The reading of the process's clocks at simulated time `at`.
    pub fn now(&self, at: Duration) -> Now {
        let elapsed = at.saturating_sub(self.started_at).as_micros() as u64;
        let wall = WALL_AT_START + at.as_micros() as u64;
        Now {
            monotonic: Duration::from_micros(elapsed * self.clock_rate / 1000),
            wall: wall.saturating_add_signed(self.wall_error),
        }
    }

    /// The latest proposal time that the process accepts at `at`, in microseconds since 1970 (R3).
    pub fn max_proposal_time(&self, at: Duration) -> u64 {
        self.now(at).wall + self.config.timing.clock_drift.as_micros() as u64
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
            let secret = [self.id.0 as u8; 32];
            if Journal::create(self.disk.clone(), &self.identity, &secret, plan.segment_bytes).is_ok() {
                self.is_new = false;
            }
        }
        let genesis = self.config.authenticator.genesis().clone();
        let service = TestService { inner: KeyValueStore::new(&genesis.service), diverges_at: self.diverges_at };
        let disks = (self.disk.clone(), self.disk.clone(), self.disk.clone());
        let (config, signer) = (self.config.clone(), self.signer.clone());
        let verify = |records| verify_records(&self.config.authenticator, records);
        let recovered = recover(disks, &self.identity, service, config, signer, self.now(at), verify)?;
        let Recovered { journal, snapshots, fetched, executor, mut replica, damaged, .. } = recovered;
        // No crash or full disk may look like a damaged or missing snapshot.
        if let Some(error) = damaged.filter(|_| self.correct) {
            return Err(error.into());
        }
        let others = genesis.replica_ids().filter(|id| *id != self.id).collect();
        let mut execution = Execution::new(executor, others, fetched, plan.transfer_bytes_per_second);
        replica.set_min_bandwidth(plan.min_bandwidth);
        execution.set_min_bandwidth(plan.min_bandwidth);
        self.running = Some(Box::new(Running {
            replica,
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
        }));
        Ok(())
    }

    /// Whether the process is running and has finished recovery, so that its core handles messages.
    pub fn participates(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.replica.non_voting_reason() != Some(NonVotingReason::Recovering))
    }

    /// The simulated time of the next timeout of the core or the executor.
    pub fn next_timeout(&self) -> Option<Duration> {
        let running = self.running.as_ref().filter(|_| !self.paused)?;
        let core = running.replica.poll_timeout().filter(|_| !running.blocked_on_disk);
        let times = core.into_iter().chain(running.execution.poll_timeout());
        times.min().map(|local| self.simulated_time(local))
    }
}
