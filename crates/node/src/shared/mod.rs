//! State that the replica's threads share outside their channels: published status, counters and ingress budgets.

pub mod byte_budget;
pub mod meters;
pub mod postings;
pub mod refusals;
pub mod requested_bodies;
pub mod roster;
pub mod watchdog;

use crate::clock::millis;
use crate::shared::byte_budget::ByteBudget;
use crate::shared::meters::Meters;
use crate::shared::postings::Postings;
use crate::shared::refusals::Refusals;
use crate::shared::requested_bodies::RequestedBodies;
use crate::shared::roster::Roster;
use crate::shared::watchdog::Watchdog;
use pbft_crypto::Digest;
use pbft_message::{Epoch, Evidence, FastPathReport, Lie, ReplicaId, SequenceNumber, Status, TimeoutReport, View};
use pbft_protocol::agreement::{
    Alarm, Held, NonVotingReason, PeerProgress, Progress, ReadBarrier, RequestDelays, Retirement, Timer,
};
use pbft_protocol::service::AccountMetrics;
use pbft_storage::ChunkCounts;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// Maximum total size of the records that are not yet durable.
pub const MAX_JOURNAL_BACKLOG_BYTES: usize = 64 << 20;

/// The most replicas that an epoch may have.
const MAX_REPLICAS: usize = 100;

/// State shared by all threads, for status, metrics, handshakes and flow control. The replica state machine never reads it.
#[derive(Debug)]
pub struct Shared {
    status: Mutex<ReplicaStatus>,
    read_barrier: Mutex<Option<ReadBarrier>>,
    details: Mutex<Option<StatusDetails>>,
    chunk_counts: Mutex<ChunkCounts>,
    accounts: Mutex<Vec<AccountMetrics>>,
    evidence: Mutex<Vec<Evidence>>,
    past_evidence: Mutex<Vec<(Epoch, Evidence)>>,
    roster: watch::Sender<Arc<Roster>>,
    /// The newest epoch whose hand-off is on the disk.
    pub durable_epoch: AtomicU64,
    /// Set once a change has removed the replica's key.
    pub retirement: watch::Sender<Option<Retirement>>,
    /// The proposals that operators have posted.
    pub postings: Postings,
    /// Refusal counts.
    pub refusals: Refusals,
    /// Counters and histograms since startup.
    pub meters: Meters,
    /// Budget for the client requests queued for the core.
    pub request_budget: ByteBudget,
    /// Batch bodies requested from peers.
    pub requested_bodies: RequestedBodies,
    /// Bytes in the journal since the last compaction.
    pub journal_bytes: AtomicU64,
    /// Set while the journal, and so every vote, waits for free space.
    pub journal_full: AtomicBool,
    /// Set if the last snapshot failed for lack of space. The next stable state is then saved regardless of the journal's size.
    pub snapshots_full: AtomicBool,
    /// Set while state transfer waits for free space.
    pub transfer_full: AtomicBool,
    /// The number of times that the process has found a chunk file damaged or missing.
    pub damaged_chunks: AtomicU64,
    /// Set from a recovery that lacked a chunk file until the next snapshot.
    pub is_damaged: AtomicBool,
    /// Tracks the threads' progress.
    pub watchdog: Watchdog,
    /// Monotonic time of each replica's last message, in milliseconds plus 1; 0 means never.
    heard: Vec<AtomicU64>,
}

/// The replica's status, published by the core after each iteration of its loop.
#[derive(Clone, Debug, Default)]
pub struct ReplicaStatus {
    pub view: View,
    pub active: bool,
    pub non_voting: Option<NonVotingReason>,
    /// The alarm that stopped the replica from voting.
    pub halted: Option<Alarm>,
    pub executed: SequenceNumber,
    pub stable_checkpoint: SequenceNumber,
    pub state_root: Option<Digest>,
    pub view_changes: u64,
}

impl ReplicaStatus {
    /// Describes the alarm that stopped the replica from voting, and whether a repair is under way.
    pub fn alarm(&self) -> Option<String> {
        let under_repair = if let Some(NonVotingReason::Repairing(_)) = self.non_voting { "under repair: " } else { "" };
        self.halted.map(|alarm| format!("{under_repair}{alarm}"))
    }
}

/// The parts of the status that are expensive to collect, and so are refreshed less often.
#[derive(Clone, Debug)]
pub struct StatusDetails {
    /// Monotonic time of this refresh.
    pub at: Duration,
    /// Monotonic time at which execution last advanced.
    pub executed_at: Duration,
    /// The STATUS sent in the hello of a new connection.
    pub status: Status,
    pub progress: Progress,
    pub held: Held,
    pub bounds: Held,
    /// The running timers and their deadlines.
    pub timers: Vec<(Timer, Duration)>,
    pub peers: Vec<PeerProgress>,
    /// Bytes of records that are not yet durable.
    pub journal_waiting: usize,
    pub delays: RequestDelays,
    pub recent_fast_path: FastPathReport,
    pub total_fast_path: FastPathReport,
    pub timeout: TimeoutReport,
}

impl Shared {
    pub fn new(roster: Arc<Roster>) -> Self {
        Self {
            status: Mutex::default(),
            read_barrier: Mutex::default(),
            details: Mutex::default(),
            evidence: Mutex::default(),
            past_evidence: Mutex::default(),
            durable_epoch: AtomicU64::new(roster.epoch().0),
            roster: watch::Sender::new(roster),
            retirement: watch::Sender::new(None),
            postings: Postings::default(),
            refusals: Refusals::default(),
            meters: Meters::default(),
            request_budget: ByteBudget::default(),
            requested_bodies: RequestedBodies::default(),
            journal_bytes: AtomicU64::default(),
            journal_full: AtomicBool::default(),
            snapshots_full: AtomicBool::default(),
            transfer_full: AtomicBool::default(),
            chunk_counts: Mutex::default(),
            accounts: Mutex::default(),
            damaged_chunks: AtomicU64::default(),
            is_damaged: AtomicBool::default(),
            watchdog: Watchdog::default(),
            heard: (0..MAX_REPLICAS).map(|_| AtomicU64::default()).collect(),
        }
    }

    pub fn status(&self) -> MutexGuard<'_, ReplicaStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The core's barrier for unordered reads (R21).
    pub fn read_barrier(&self) -> MutexGuard<'_, Option<ReadBarrier>> {
        self.read_barrier.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn details(&self) -> MutexGuard<'_, Option<StatusDetails>> {
        self.details.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A copy of the figures of the chunk files, whose own lock is held while the disk is read.
    pub fn chunk_counts(&self) -> MutexGuard<'_, ChunkCounts> {
        self.chunk_counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The service's accounts, as the executor last reported them.
    pub fn accounts(&self) -> MutexGuard<'_, Vec<AccountMetrics>> {
        self.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn evidence(&self) -> MutexGuard<'_, Vec<Evidence>> {
        self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn past_evidence(&self) -> MutexGuard<'_, Vec<(Epoch, Evidence)>> {
        self.past_evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The proven faults of the current members, from this epoch and earlier ones, under their current ids.
    pub fn lies(&self) -> Vec<Lie> {
        let roster = self.roster();
        let current = |(epoch, evidence): &(Epoch, Evidence)| {
            let (accused, kind, view) = evidence.lie();
            Some((roster.chain.head().current_id(*epoch, accused)?, kind, view))
        };
        let past: Vec<Lie> = self.past_evidence().iter().filter_map(current).collect();
        self.evidence().iter().map(Evidence::lie).chain(past).collect()
    }

    /// The epoch that the core is in.
    pub fn roster(&self) -> Arc<Roster> {
        self.roster.borrow().clone()
    }

    pub fn watch_roster(&self) -> watch::Receiver<Arc<Roster>> {
        self.roster.subscribe()
    }

    /// Publishes a new epoch, and drops what is recorded under the ids of the old one.
    pub fn enter_epoch(&self, roster: Arc<Roster>) {
        self.evidence().clear();
        self.heard.iter().for_each(|heard| heard.store(0, Ordering::Relaxed));
        self.roster.send_replace(roster);
    }

    /// Returns `true` if the journal, a snapshot or state transfer is waiting for free space.
    pub fn is_disk_full(&self) -> bool {
        [&self.journal_full, &self.snapshots_full, &self.transfer_full].into_iter().any(|full| full.load(Ordering::Relaxed))
    }

    /// Records that a message from `replica` arrived at the monotonic time `now`.
    pub fn record_message(&self, replica: ReplicaId, now: Duration) {
        if let Some(heard) = self.heard.get(replica.0 as usize) {
            heard.store(millis(now).saturating_add(1), Ordering::Relaxed);
        }
    }

    /// Time since the last message from `replica`, or `None` if it has sent none.
    pub fn silent_for(&self, replica: ReplicaId, now: Duration) -> Option<Duration> {
        let heard = self.heard.get(replica.0 as usize)?.load(Ordering::Relaxed).checked_sub(1)?;
        Some(now.saturating_sub(Duration::from_millis(heard)))
    }
}

#[cfg(test)]
impl Shared {
    /// The state of the first of four replicas.
    pub fn for_test() -> Self {
        use pbft_message::{Chain, Genesis, ReplicaEntry};
        let key = |seed| pbft_crypto::SecretKey::from_seed(&[seed; 32]).public();
        let genesis = Genesis {
            name: String::new(),
            test_network: true,
            parameters: Default::default(),
            service: Default::default(),
            replicas: (0..4).map(|id| ReplicaEntry { signing_key: key(id), transport_key: key(id + 4) }).collect(),
            operators: Vec::new(),
            clients: Vec::new(),
        };
        Self::new(Roster::new(Chain::new(Arc::new(genesis)), key(0), ReplicaId(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_measured_from_the_last_message() {
        let shared = Shared::for_test();
        let at = Duration::from_millis;
        assert_eq!(shared.silent_for(ReplicaId(1), at(500)), None);
        shared.record_message(ReplicaId(1), at(0));
        assert_eq!(shared.silent_for(ReplicaId(1), at(500)), Some(at(500)));
        shared.record_message(ReplicaId(1), at(450));
        assert_eq!(shared.silent_for(ReplicaId(1), at(500)), Some(at(50)));
        shared.record_message(ReplicaId(100), at(450));
        assert_eq!(shared.silent_for(ReplicaId(100), at(500)), None);
    }
}
