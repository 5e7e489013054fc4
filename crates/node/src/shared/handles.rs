//! Creates the shared state. The wiring takes these two structs apart, and gives each thread only the handles that it uses.

use crate::clock::Clock;
use crate::shared::byte_budget::ByteBudget;
use crate::shared::core_status::CoreStatus;
use crate::shared::epoch_state::EpochState;
use crate::shared::executor_state::ExecutorState;
use crate::shared::held_evidence::HeldEvidence;
use crate::shared::journal_state::JournalState;
use crate::shared::last_heard::LastHeard;
use crate::shared::meters::Meters;
use crate::shared::peer_poll::PeerPoll;
use crate::shared::postings::Postings;
use crate::shared::publisher::Publisher;
use crate::shared::refusals::Refusals;
use crate::shared::roster::Roster;
use crate::shared::snapshot_state::SnapshotState;
use crate::shared::watchdog::Watchdog;
use std::sync::Arc;

/// The handles that write. Each moves to one thread.
pub struct Publishers {
    pub status: Publisher<CoreStatus>,
    pub evidence: Publisher<HeldEvidence>,
    pub epoch: Publisher<EpochState>,
    pub journal: Publisher<JournalState>,
    pub executor: Publisher<ExecutorState>,
    pub snapshots: Publisher<SnapshotState>,
    pub postings: Publisher<Postings>,
}

impl Publishers {
    pub fn new(roster: Arc<Roster>, clock: Clock) -> Self {
        let epoch = Publisher::new(EpochState::new(roster));
        let executor = Publisher::<ExecutorState>::default();
        let postings = Publisher::new(Postings::new(epoch.reader(), executor.reader(), clock));
        Self {
            status: Publisher::default(),
            evidence: Publisher::default(),
            epoch,
            journal: Publisher::default(),
            executor,
            snapshots: Publisher::default(),
            postings,
        }
    }
}

/// The handles that read, and the counters that have no single writer. Only telemetry keeps all of them.
#[derive(Clone)]
pub struct Readers {
    pub status: Arc<CoreStatus>,
    pub evidence: Arc<HeldEvidence>,
    pub epoch: Arc<EpochState>,
    pub journal: Arc<JournalState>,
    pub executor: Arc<ExecutorState>,
    pub snapshots: Arc<SnapshotState>,
    pub postings: Arc<Postings>,
    pub last_heard: Arc<LastHeard>,
    pub peer_poll: Arc<PeerPoll>,
    pub request_budget: ByteBudget,
    pub meters: Arc<Meters>,
    pub refusals: Arc<Refusals>,
    pub watchdog: Arc<Watchdog>,
}

impl Readers {
    /// Creates the counters, and a reader for each of the `publishers`.
    pub fn new(publishers: &Publishers) -> Self {
        Self {
            status: publishers.status.reader(),
            evidence: publishers.evidence.reader(),
            epoch: publishers.epoch.reader(),
            journal: publishers.journal.reader(),
            executor: publishers.executor.reader(),
            snapshots: publishers.snapshots.reader(),
            postings: publishers.postings.reader(),
            last_heard: Arc::default(),
            peer_poll: Arc::default(),
            request_budget: ByteBudget::default(),
            meters: Arc::default(),
            refusals: Arc::default(),
            watchdog: Arc::default(),
        }
    }
}
