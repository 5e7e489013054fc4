//! [`SnapshotWriter`], which decides on the executor's thread when to save a stable state, and passes it to the snapshot thread.

mod eraser;
mod on_disk;
mod thread;

pub use eraser::{Eraser, STAGING_DIRECTORY};
pub use thread::StableState;

use crate::error::RunError;
use crate::pipeline::channels::ExecutorReport;
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::execution::Execution;
use crate::setup::home::random_secret;
use crate::shared::epoch_state::EpochState;
use crate::shared::executor_state::ExecutorState;
use crate::shared::journal_state::JournalState;
use crate::shared::meters::Meters;
use crate::shared::publisher::Publisher;
use crate::shared::snapshot_state::SnapshotState;
use crate::shared::watchdog::Watchdog;
use crossbeam_channel::{Receiver, Sender, TrySendError, bounded};
use on_disk::LastSaved;
use pbft_crypto::Digest;
use pbft_message::SequenceNumber;
use pbft_protocol::execution::FrozenState;
use pbft_protocol::service::Usage;
use pbft_replica::{ReclaimPolicy, SnapshotPolicy};
use pbft_storage::{FileDisk, Snapshots};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use thread::{SnapshotThread, Ticks};

/// The executor's handle to the snapshot thread. It never blocks.
pub struct SnapshotWriter {
    /// A rendezvous channel: a state is accepted only while the thread is idle.
    due: Sender<StableState>,
    /// Holds the newest fetched state until the thread takes it.
    installed: (Sender<StableState>, Receiver<StableState>),
    last_size: Arc<AtomicU64>,
    policy: SnapshotPolicy,
    reclaim: ReclaimPolicy,
    saves_when_idle: bool,
    /// The newest stable state, unless the thread has taken it. The executor holds the same state, so it costs no memory.
    unsaved: Option<StableState>,
    last_saved: LastSaved,
    /// The sequence number of the last snapshot.
    saved: Option<SequenceNumber>,
    /// The sequence number of the newest stable state.
    stable: SequenceNumber,
    /// The last snapshot that [`poll_saved`](Self::poll_saved) has returned.
    reported: SequenceNumber,
    epoch: Arc<EpochState>,
    /// The service's total of costly work, in bytes of journal.
    work: u64,
    journal: Arc<JournalState>,
    executor: Arc<ExecutorState>,
    state: Arc<SnapshotState>,
}

/// The parts that the writer and its thread are made from.
pub struct SnapshotParts {
    /// The snapshots that recovery has found.
    pub snapshots: Snapshots<FileDisk>,
    /// The sequence number of the newest, unless one was damaged.
    pub newest: Option<u64>,
    /// The digests of the recovered state's chunks. It is empty for a successor's initial state, which should be saved soon.
    pub leaves: Arc<Vec<Digest>>,
    pub policy: SnapshotPolicy,
    pub reclaim: ReclaimPolicy,
    /// Whether an idle replica always saves its newest stable state. A corrected program then replays only the batches after it.
    pub saves_when_idle: bool,
    pub reports: Sender<ExecutorReport>,
    pub core: CoreRunner,
    pub eraser: Eraser,
    pub state: Publisher<SnapshotState>,
    pub epoch: Arc<EpochState>,
    pub journal_state: Arc<JournalState>,
    pub executor_state: Arc<ExecutorState>,
    pub meters: Arc<Meters>,
    pub watchdog: Arc<Watchdog>,
}

impl SnapshotWriter {
    /// Starts the thread, which exits when the writer is dropped. A write error or a panic in the service is passed to `failed`.
    /// On a full disk the thread retries, with a newer state if there is one.
    pub fn start(parts: SnapshotParts, failed: impl FnOnce(RunError) + Send + 'static) -> std::io::Result<(Self, JoinHandle<()>)> {
        let (due, due_inbox) = bounded(0);
        let installed = bounded(1);
        let last_size = Arc::new(AtomicU64::new(0));
        let state = parts.state.reader();
        let thread = SnapshotThread {
            snapshots: parts.snapshots,
            margin: parts.reclaim.margin(),
            // A replica that restarts often must not always check the same files.
            scrubbed: Digest::from_bytes(random_secret()?),
            ticks: Ticks::start(),
            saved: parts.newest,
            due: due_inbox,
            installed: installed.1.clone(),
            last_size: last_size.clone(),
            reports: parts.reports,
            core: parts.core,
            eraser: parts.eraser,
            state: parts.state,
            epoch: parts.epoch.clone(),
            executor_state: parts.executor_state.clone(),
            meters: parts.meters,
            watchdog: parts.watchdog,
        };
        let run = move || match catch_unwind(AssertUnwindSafe(|| thread.run())) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => failed(RunError::SnapshotFailed(error)),
            Err(_) => failed(RunError::Panicked("snapshots")),
        };
        let thread = std::thread::Builder::new().name("snapshots".to_owned()).spawn(run)?;
        let writer = Self {
            due,
            installed,
            last_size,
            policy: parts.policy,
            reclaim: parts.reclaim,
            saves_when_idle: parts.saves_when_idle,
            unsaved: None,
            last_saved: LastSaved { leaves: parts.leaves, ..LastSaved::default() },
            saved: parts.newest.map(SequenceNumber),
            stable: parts.newest.map(SequenceNumber).unwrap_or_default(),
            reported: SequenceNumber::GENESIS,
            epoch: parts.epoch,
            work: 0,
            journal: parts.journal_state,
            executor: parts.executor_state,
            state,
        };
        Ok((writer, thread))
    }

    /// Records the present size of the state.
    pub fn record_usage(&mut self, usage: Option<Usage>) {
        self.reclaim.record_usage(usage);
    }

    pub const fn record_work(&mut self, total: u64) {
        self.work = total;
    }

    /// Records the size of the state at a checkpoint that was just executed or installed.
    pub fn record_checkpoint(&mut self, sequence: SequenceNumber, usage: Option<Usage>) {
        self.reclaim.record_checkpoint(sequence, usage);
    }

    /// Saves the state if a snapshot is due. A fetched (`installed`) state is always saved, because journal replay cannot reach
    /// it.
    pub fn consider(&mut self, stable: StableState, installed: bool) {
        self.stable = self.stable.max(stable.certificate.sequence);
        self.reclaim.record_stable(stable.certificate.sequence);
        if installed {
            self.unsaved = None;
            self.record_snapshot(&stable.state);
            return self.save_installed(stable);
        }
        self.unsaved = Some(stable);
        if self.is_due() {
            self.offer();
        }
    }

    /// Reconsiders the newest stable state while no later checkpoint is coming. A snapshot now delays no request, so it is also
    /// written just to shorten the journal.
    pub fn consider_when_idle(&mut self, executed: SequenceNumber) {
        if self.saves_when_idle {
            return self.offer();
        }
        // The batches after the state would only be copied within the journal. The primary is about to pad them to a checkpoint.
        if self.unsaved.as_ref().is_none_or(|stable| stable.certificate.sequence < executed) {
            return;
        }
        let has_changed = self.unsaved_on_disk().is_some_and(|state| self.last_saved.differs_from(&state.service_leaves));
        if self.is_due() || has_changed || self.reclaim.is_excessive(self.journal.bytes()) {
            self.offer();
        }
    }

    /// Saves the newest stable state if the thread asks for it after a purge. It may do so again for the same state, if the journal
    /// could not be compacted.
    pub fn consider_after_purge(&mut self, execution: &Execution) {
        if self.state.wanted().is_some_and(|wanted| wanted <= self.stable) {
            self.unsaved = execution.newest_stable().map(|(state, certificate)| StableState { state, certificate });
            self.offer();
        }
    }

    /// The sequence number of the newest stable state.
    pub const fn stable(&self) -> SequenceNumber {
        self.stable
    }

    /// The newest snapshot, if it has become durable since the last call.
    pub fn poll_saved(&mut self) -> Option<SequenceNumber> {
        let saved = self.state.saved();
        (std::mem::replace(&mut self.reported, saved) != saved).then_some(saved)
    }

    fn is_due(&self) -> bool {
        let work = self.work.saturating_sub(self.last_saved.work);
        let growth = self.journal.bytes().saturating_add(work);
        let last_size = self.last_size.load(Ordering::Relaxed);
        let has_grown = match self.unsaved_on_disk() {
            Some(state) => {
                let growth = growth.max(self.last_saved.growth(&self.executor.chunk_counts()));
                self.last_saved.is_outgrown(self.policy.for_state(state), growth, last_size)
            }
            None => self.policy.is_due(growth, last_size),
        };
        let is_retry = self.state.is_full();
        is_retry || has_grown || self.reclaim.has_shrunk() || self.is_needed_for_backups()
    }

    /// Whether the unsaved state would be the first snapshot of this epoch, or of this successor. A backup that is copied without the
    /// service must start from one. The default service is always at hand, so it needs none.
    fn is_needed_for_backups(&self) -> bool {
        let roster = self.epoch.roster();
        let (genesis, start) = (roster.chain.head().genesis(), roster.chain.start());
        let is_missing = match self.saved {
            Some(saved) => saved < start,
            None => start > SequenceNumber::GENESIS || genesis.initial_state().is_some(),
        };
        let is_in_epoch = self.unsaved.as_ref().is_some_and(|stable| stable.certificate.sequence >= start);
        !genesis.has_default_service() && is_missing && is_in_epoch
    }

    /// The newest stable state, if it is unsaved and kept on disk.
    fn unsaved_on_disk(&self) -> Option<&FrozenState> {
        self.unsaved.as_ref().map(|stable| &stable.state).filter(|state| state.service.has_stored_chunks())
    }

    fn record_snapshot(&mut self, state: &FrozenState) {
        self.reclaim.record_snapshot();
        self.saved = Some(state.state.sequence);
        let (leaves, counts) = (state.service_leaves.clone(), self.executor.chunk_counts());
        self.last_saved = LastSaved { leaves, counts, work: self.work, was_in_memory: !state.service.has_stored_chunks() };
    }

    /// Passes the newest stable state to the thread, unless the thread is busy.
    fn offer(&mut self) {
        let Some(stable) = self.unsaved.take() else { return };
        let state = stable.state.clone();
        match self.due.try_send(stable) {
            Ok(()) => self.record_snapshot(&state),
            Err(refused) => self.unsaved = Some(refused.into_inner()),
        }
    }

    fn save_installed(&self, mut stable: StableState) {
        let (installed, waiting) = &self.installed;
        while let Err(TrySendError::Full(newer)) = installed.try_send(stable) {
            let _ = waiting.try_recv();
            stable = newer;
        }
    }
}
