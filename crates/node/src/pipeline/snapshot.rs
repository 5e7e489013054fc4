//! The snapshot thread: writes stable states to disk so that the journal can be compacted. While it has none to write, it
//! checks the chunk files for damage.

use crate::error::RunError;
use crate::pipeline::channels::{ExecutorMessage, ExecutorReport};
use crate::setup::home::random_secret;
use crate::shared::Shared;
use crate::shared::meters::Stage;
use crate::shared::watchdog::Worker;
use crate::telemetry::cpu::CpuClock;
use crossbeam_channel::{Receiver, Sender, TrySendError, bounded};
use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_message::{SequenceNumber, StableCertificate};
use pbft_protocol::execution::FrozenState;
use pbft_protocol::service::{Snapshot, Usage};
use pbft_replica::{ExecutorCommand, FromExecutor, ReclaimPolicy, SnapshotPolicy, save_snapshot_with};
use pbft_storage::{ChunkFiles, FileDisk, SnapshotError, Snapshots};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Base of the delay before retrying a snapshot on a full disk; it doubles with each failure, up to the maximum. Retries are
/// spaced out because a failing attempt uses space that the journal needs.
const BASE_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The pause between checking two chunk files. Most have 1 MiB, so a pass over 10 GB takes about three hours.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two removals of unused chunk files while no snapshot is being saved.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(5);

/// An idle replica saves a state that is kept on disk once this many chunks have changed. That frees the files of the replaced ones,
/// which cleaning produces without much growth of the journal.
const IDLE_CHANGED_CHUNKS: usize = 32;

type StableState = (FrozenState, StableCertificate);

/// The executor's handle to the snapshot thread. It never blocks.
pub struct SnapshotWriter {
    /// A rendezvous channel: a state is accepted only while the thread is idle.
    due: Sender<StableState>,
    /// Holds the newest fetched state until the thread takes it.
    installed: (Sender<StableState>, Receiver<StableState>),
    last_size: Arc<AtomicU64>,
    policy: SnapshotPolicy,
    reclaim: ReclaimPolicy,
    /// The newest stable state, unless the thread has taken it. The executor holds the same state, so it costs no memory.
    unsaved: Option<StableState>,
    /// The digests of the service's chunks in the last snapshot.
    saved_leaves: Arc<Vec<Digest>>,
    shared: Arc<Shared>,
}

/// The state that the snapshot thread owns.
struct SnapshotThread {
    snapshots: Snapshots<FileDisk>,
    /// An older snapshot is removed if it exceeds the newest by this many bytes.
    margin: u64,
    /// The last chunk file that was checked, and the times at which the next ones are due.
    scrubbed: Digest,
    scrub_ticks: Receiver<Instant>,
    removal_ticks: Receiver<Instant>,
    /// The sequence number of the last snapshot that this thread has saved.
    saved: Option<u64>,
    due: Receiver<StableState>,
    installed: Receiver<StableState>,
    last_size: Arc<AtomicU64>,
    shared: Arc<Shared>,
    core: Sender<ExecutorReport>,
    executor: Sender<ExecutorMessage>,
}

impl SnapshotWriter {
    /// Starts the thread, which exits when the writer is dropped. A write error or a panic in the service is passed to `failed`.
    /// On a full disk the thread retries, with a newer state if there is one. `saved_leaves` are those of the recovered state.
    pub fn start(
        (snapshots, saved_leaves): (Snapshots<FileDisk>, Arc<Vec<Digest>>),
        (policy, reclaim): (SnapshotPolicy, ReclaimPolicy),
        shared: Arc<Shared>,
        (core, executor): (Sender<ExecutorReport>, Sender<ExecutorMessage>),
        failed: impl FnOnce(RunError) + Send + 'static,
    ) -> std::io::Result<(Self, JoinHandle<()>)> {
        let (due, due_inbox) = bounded(0);
        let installed = bounded(1);
        let last_size = Arc::new(AtomicU64::new(0));
        let thread = SnapshotThread {
            snapshots,
            margin: reclaim.margin(),
            // A replica that restarts often must not always check the same files.
            scrubbed: Digest::from_bytes(random_secret()?),
            scrub_ticks: crossbeam_channel::tick(SCRUB_INTERVAL),
            removal_ticks: crossbeam_channel::tick(REMOVAL_INTERVAL),
            saved: None,
            due: due_inbox,
            installed: installed.1.clone(),
            last_size: last_size.clone(),
            shared: shared.clone(),
            core,
            executor,
        };
        let run = move || match catch_unwind(AssertUnwindSafe(|| thread.run())) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => failed(RunError::SnapshotFailed(error)),
            Err(_) => failed(RunError::Panicked("snapshots")),
        };
        let thread = std::thread::Builder::new().name("snapshots".to_owned()).spawn(run)?;
        Ok((Self { due, installed, last_size, policy, reclaim, unsaved: None, saved_leaves, shared }, thread))
    }

    /// Records the present size of the state.
    pub fn record_usage(&mut self, usage: Option<Usage>) {
        self.reclaim.record_usage(usage);
    }

    /// Records the size of the state at a checkpoint that was just executed or installed.
    pub fn record_checkpoint(&mut self, sequence: SequenceNumber, usage: Option<Usage>) {
        self.reclaim.record_checkpoint(sequence, usage);
    }

    /// Saves the state if a snapshot is due. A fetched (`installed`) state is always saved, because journal replay cannot reach
    /// it.
    pub fn consider(&mut self, stable: StableState, installed: bool) {
        self.reclaim.record_stable(stable.1.sequence);
        if installed {
            self.unsaved = None;
            self.record_snapshot(stable.0.service_leaves.clone());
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
        // The batches after the state would only be copied within the journal. The primary is about to pad them to a checkpoint.
        if self.unsaved.as_ref().is_none_or(|(_, certificate)| certificate.sequence < executed) {
            return;
        }
        if self.is_due()
            || self.has_changed_on_disk()
            || self.reclaim.is_excessive(self.shared.journal_bytes.load(Ordering::Relaxed))
        {
            self.offer();
        }
    }

    fn is_due(&self) -> bool {
        let journal_bytes = self.shared.journal_bytes.load(Ordering::Relaxed);
        let is_retry = self.shared.snapshots_full.load(Ordering::Relaxed);
        let policy = self.unsaved.as_ref().map_or(self.policy, |(state, _)| self.policy.for_state(state));
        is_retry || policy.is_due(journal_bytes, self.last_size.load(Ordering::Relaxed)) || self.reclaim.has_shrunk()
    }

    fn has_changed_on_disk(&self) -> bool {
        let Some((state, _)) = self.unsaved.as_ref().filter(|(state, _)| state.service.has_stored_chunks()) else { return false };
        let changed = state.service_leaves.iter().enumerate().filter(|(index, leaf)| self.saved_leaves.get(*index) != Some(leaf));
        changed.count() >= IDLE_CHANGED_CHUNKS
    }

    fn record_snapshot(&mut self, leaves: Arc<Vec<Digest>>) {
        self.reclaim.record_snapshot();
        self.saved_leaves = leaves;
    }

    /// Passes the newest stable state to the thread, unless the thread is busy.
    fn offer(&mut self) {
        let Some(stable) = self.unsaved.take() else { return };
        let leaves = stable.0.service_leaves.clone();
        match self.due.try_send(stable) {
            Ok(()) => self.record_snapshot(leaves),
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

impl SnapshotThread {
    fn run(mut self) -> Result<(), SnapshotError> {
        // A crash may have prevented or undone this removal.
        if let Some(newest) = self.snapshots.list()?.last() {
            self.snapshots.remove_larger(*newest, self.margin)?;
        }
        let mut unsaved = None;
        let mut delay = BASE_RETRY_DELAY;
        while let Some(stable) = self.next(unsaved.take(), delay) {
            if self.save(&stable)? {
                delay = BASE_RETRY_DELAY;
            } else {
                unsaved = Some(stable);
                delay = delay.saturating_mul(2).min(MAX_RETRY_DELAY);
            }
        }
        Ok(())
    }

    /// Returns the next state to save, or `None` on shutdown. A `unsaved` state is retried after `delay`, unless a newer one
    /// replaces it meanwhile, so only one state is held.
    fn next(&mut self, unsaved: Option<StableState>, delay: Duration) -> Option<StableState> {
        let Some(mut unsaved) = unsaved else { return self.scrub_until_next() };
        let retry = Instant::now().checked_add(delay).map_or_else(crossbeam_channel::never, crossbeam_channel::at);
        loop {
            let newer = crossbeam_channel::select! {
                recv(retry) -> _ => return Some(unsaved),
                recv(self.installed) -> stable => stable.ok()?,
                recv(self.due) -> stable => stable.ok()?,
            };
            if newer.1.sequence > unsaved.1.sequence {
                unsaved = newer;
            }
        }
    }

    /// Checks chunk files until there is a state to save. The executor notices any damage that this finds.
    fn scrub_until_next(&mut self) -> Option<StableState> {
        loop {
            crossbeam_channel::select! {
                recv(self.installed) -> stable => return stable.ok(),
                recv(self.due) -> stable => return stable.ok(),
                recv(self.scrub_ticks) -> _ => {
                    self.scrubbed = self.snapshots.chunk_files().map_or(self.scrubbed, |files| files.scrub(self.scrubbed));
                }
                recv(self.removal_ticks) -> _ => self.remove_unused_chunks(),
            }
        }
    }

    /// Removes the files that an older state or a backup kept when the last snapshot was saved. Before the first snapshot, the files may
    /// be what is left of a damaged state, which a transfer will reuse.
    fn remove_unused_chunks(&mut self) {
        let Some(saved) = self.saved.filter(|_| self.snapshots.chunk_files().is_some_and(ChunkFiles::may_have_unused)) else {
            return;
        };
        if let Err(error) = self.snapshots.remove_unused_chunks(saved) {
            tracing::warn!(event = "removal_failed", %error, "cannot remove unused files of the state; the next snapshot tries again");
        }
    }

    /// Writes a snapshot. Returns `false` if the disk is full.
    fn save(&mut self, (state, certificate): &StableState) -> Result<bool, SnapshotError> {
        let sequence = certificate.sequence;
        // Sends to the core fail only during shutdown.
        let _ = self.core.send(ExecutorReport::Execution(FromExecutor::SnapshotStarted(sequence)));
        let (mut cpu, started) = (CpuClock::start(), Instant::now());
        let service = Arc::new(WatchedChunks { chunks: state.service.clone(), shared: self.shared.clone() });
        let watch = self.shared.watchdog.watch(Worker::Snapshot);
        let (state, chain) = (FrozenState { service, ..state.clone() }, self.shared.roster().chain.after(sequence));
        let result = save_snapshot_with(&mut self.snapshots, &state, certificate, chain.hand_offs());
        let result = result.and_then(|bytes| self.snapshots.remove_larger(sequence.0, self.margin).map(|()| bytes));
        drop(watch);
        self.shared.meters.add_cpu_time(Stage::Snapshot, cpu.lap());
        match result {
            Ok(bytes) => {
                tracing::info!(event = "snapshot", sequence = sequence.0, bytes, "saved a snapshot");
                self.saved = Some(sequence.0);
                self.shared.is_damaged.store(false, Ordering::Relaxed);
                self.last_size.store(bytes, Ordering::Relaxed);
                self.shared.meters.snapshots.observe(started.elapsed().as_secs_f64());
                self.shared.meters.snapshot_bytes.store(bytes, Ordering::Relaxed);
            }
            Err(SnapshotError::Full(error)) => {
                self.shared.snapshots_full.store(true, Ordering::Relaxed);
                tracing::error!(event = "disk_full", %error, sequence = sequence.0, "no disk space for a snapshot; will retry");
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        if self.shared.snapshots_full.swap(false, Ordering::Relaxed) {
            tracing::info!(event = "disk_has_room", "the disk has free space again: snapshots resume");
        }
        let _ = self.core.send(ExecutorReport::Execution(FromExecutor::Snapshot(sequence)));
        // Dropped if the executor's queue is full. That is harmless: the next transfer skips the leftover chunks.
        let _ = self.executor.try_send(ExecutorMessage::Command(ExecutorCommand::Saved(sequence)));
        Ok(true)
    }
}

/// Reports each chunk that is read as progress, because a whole snapshot may take minutes.
struct WatchedChunks {
    chunks: Arc<dyn Snapshot>,
    shared: Arc<Shared>,
}

impl Snapshot for WatchedChunks {
    fn chunk_count(&self) -> u32 {
        self.chunks.chunk_count()
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        self.shared.watchdog.progress(Worker::Snapshot);
        self.chunks.chunk(index)
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        self.chunks.stored_chunk(index)
    }
}
