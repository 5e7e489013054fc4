//! The snapshot thread: writes stable states to disk so that the journal can be compacted. While it has none to write, it
//! checks the state's files for damage, and removes those that are unused or hold purged data.

use super::eraser::Eraser;
use crate::pipeline::channels::ExecutorReport;
use crate::pipeline::core_runner::CoreRunner;
use crate::shared::epoch_state::EpochState;
use crate::shared::executor_state::ExecutorState;
use crate::shared::meters::{Meters, Stage};
use crate::shared::publisher::Publisher;
use crate::shared::snapshot_state::SnapshotState;
use crate::shared::watchdog::{Watchdog, Worker};
use crate::telemetry::cpu::CpuClock;
use crossbeam_channel::{Receiver, Sender, tick};
use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_message::StableCertificate;
use pbft_protocol::execution::FrozenState;
use pbft_protocol::service::Snapshot;
use pbft_replica::{FromExecutor, save_snapshot};
use pbft_storage::{FileDisk, SnapshotError, Snapshots};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Base of the delay before retrying a snapshot on a full disk; it doubles with each failure, up to the maximum. Retries are
/// spaced out because a failing attempt uses space that the journal needs.
const BASE_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The pause between checking two chunk files. Most have 1 MiB, so a pass over 10 GB takes about three hours.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two checks of the newest snapshot's own file.
const SNAPSHOT_SCRUB_INTERVAL: Duration = Duration::from_secs(15);
/// The pause between two removals of unused chunk files while no snapshot is being saved.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two checks for a purge, and for the progress of the work after one.
const ERASURE_INTERVAL: Duration = Duration::from_millis(500);

/// A state with the certificate that makes it stable.
pub struct StableState {
    pub state: FrozenState,
    pub certificate: StableCertificate,
}

/// The state that the snapshot thread owns.
pub struct SnapshotThread {
    pub snapshots: Snapshots<FileDisk>,
    /// An older snapshot is removed if it exceeds the newest by this many bytes.
    pub margin: u64,
    /// The last chunk file that was checked.
    pub scrubbed: Digest,
    pub ticks: Ticks,
    /// The sequence number of the newest snapshot. It is `None` if there is none, or if recovery found one damaged.
    pub saved: Option<u64>,
    pub due: Receiver<StableState>,
    pub installed: Receiver<StableState>,
    pub last_size: Arc<AtomicU64>,
    pub reports: Sender<ExecutorReport>,
    pub core: CoreRunner,
    pub eraser: Eraser,
    pub state: Publisher<SnapshotState>,
    pub epoch: Arc<EpochState>,
    pub executor_state: Arc<ExecutorState>,
    pub meters: Arc<Meters>,
    pub watchdog: Arc<Watchdog>,
}

/// The times at which each kind of upkeep is due.
pub struct Ticks {
    scrub: Receiver<Instant>,
    snapshot_scrub: Receiver<Instant>,
    removal: Receiver<Instant>,
    erasure: Receiver<Instant>,
}

impl Ticks {
    pub fn start() -> Self {
        Self {
            scrub: tick(SCRUB_INTERVAL),
            snapshot_scrub: tick(SNAPSHOT_SCRUB_INTERVAL),
            removal: tick(REMOVAL_INTERVAL),
            erasure: tick(ERASURE_INTERVAL),
        }
    }
}

impl SnapshotThread {
    pub fn run(mut self) -> Result<(), SnapshotError> {
        let watchdog = self.watchdog.clone();
        if let Some(files) = self.snapshots.chunk_files() {
            files.on_progress(move || watchdog.progress(Worker::Snapshot));
        }
        // A crash may have prevented or undone this removal.
        if let Some(saved) = self.saved {
            self.snapshots.remove_larger(saved, self.margin)?;
        }
        self.eraser.resume(&mut self.snapshots)?;
        let mut unsaved = None;
        let mut delay = BASE_RETRY_DELAY;
        while let Some(stable) = self.next(unsaved.take(), delay)? {
            if self.save(&stable)? {
                delay = BASE_RETRY_DELAY;
            } else {
                unsaved = Some(stable);
                delay = delay.saturating_mul(2).min(MAX_RETRY_DELAY);
            }
        }
        Ok(())
    }

    /// Returns the next state to save, or `None` on shutdown.
    fn next(&mut self, unsaved: Option<StableState>, delay: Duration) -> Result<Option<StableState>, SnapshotError> {
        match unsaved {
            Some(unsaved) => Ok(self.wait_to_retry(unsaved, delay)),
            None => self.tend_until_next(),
        }
    }

    /// Returns the `unsaved` state after `delay`, unless a newer one replaces it meanwhile, so only one state is held.
    fn wait_to_retry(&mut self, mut unsaved: StableState, delay: Duration) -> Option<StableState> {
        let retry = Instant::now().checked_add(delay).map_or_else(crossbeam_channel::never, crossbeam_channel::at);
        loop {
            let newer = crossbeam_channel::select! {
                recv(retry) -> _ => return Some(unsaved),
                recv(self.installed) -> stable => self.note_installed(stable.ok()?),
                recv(self.due) -> stable => stable.ok()?,
            };
            if newer.certificate.sequence > unsaved.certificate.sequence {
                unsaved = newer;
            }
        }
    }

    /// Does the upkeep until there is a state to save. The executor notices a damaged chunk file, and a damaged snapshot is an error.
    fn tend_until_next(&mut self) -> Result<Option<StableState>, SnapshotError> {
        loop {
            crossbeam_channel::select! {
                recv(self.installed) -> stable => return Ok(stable.ok().map(|stable| self.note_installed(stable))),
                recv(self.due) -> stable => return Ok(stable.ok()),
                recv(self.ticks.scrub) -> _ => {
                    self.scrubbed = self.snapshots.chunk_files().map_or(self.scrubbed, |files| files.scrub(self.scrubbed));
                }
                recv(self.ticks.snapshot_scrub) -> _ => self.scrub_snapshot()?,
                recv(self.ticks.removal) -> _ => self.remove_unused_chunks(),
                recv(self.ticks.erasure) -> _ => self.advance_erasure(),
            }
        }
    }

    fn note_installed(&mut self, stable: StableState) -> StableState {
        self.eraser.record_installed(stable.certificate.sequence);
        stable
    }

    fn advance_erasure(&mut self) {
        self.eraser.advance();
        self.state.set_wanted(self.eraser.wanted_snapshot());
    }

    /// Fails if the newest snapshot of a state on disk is damaged or missing. Other errors may pass, and the next check tries again.
    fn scrub_snapshot(&mut self) -> Result<(), SnapshotError> {
        let Some(saved) = self.saved.filter(|_| self.executor_state.chunk_counts().files > 0) else { return Ok(()) };
        match self.snapshots.scrub(saved) {
            Err(damaged @ SnapshotError::Damaged { .. }) => Err(damaged),
            _ => Ok(()),
        }
    }

    /// Removes the files that an older state or a backup kept when the last snapshot was saved. Without an intact snapshot, the files
    /// may be what is left of a damaged state, so they stay until a transfer knows which it will reuse.
    fn remove_unused_chunks(&mut self) {
        let Some(files) = self.snapshots.chunk_files().filter(|files| files.may_have_unused()) else { return };
        let Some(saved) = self.saved.or(files.has_wanted().then_some(0)) else { return };
        if let Err(error) = self.snapshots.remove_unused_chunks(saved) {
            tracing::warn!(event = "removal_failed", %error, "cannot remove unused files of the state; the next snapshot tries again");
        }
    }

    /// Writes a snapshot. Returns `false` if the disk is full.
    fn save(&mut self, StableState { state, certificate }: &StableState) -> Result<bool, SnapshotError> {
        let sequence = certificate.sequence;
        self.advance_erasure();
        self.report(FromExecutor::SnapshotStarted(sequence));
        let (mut cpu, started) = (CpuClock::start(), Instant::now());
        let service = Arc::new(WatchedChunks { chunks: state.service.clone(), watchdog: self.watchdog.clone() });
        let watch = self.watchdog.watch(Worker::Snapshot);
        let state = FrozenState { service, ..state.clone() };
        let chain = self.epoch.roster().chain.after(sequence);
        let result = save_snapshot(&mut self.snapshots, &state, certificate, chain.hand_offs());
        let result = result.and_then(|bytes| self.snapshots.remove_larger(sequence.0, self.margin).map(|()| bytes));
        let took = started.elapsed();
        let result = result.and_then(|bytes| self.eraser.replace_older(&mut self.snapshots, sequence, took).map(|()| bytes));
        self.state.set_wanted(self.eraser.wanted_snapshot());
        drop(watch);
        self.meters.add_cpu_time(Stage::Snapshot, cpu.lap());
        match result {
            Ok(bytes) => {
                tracing::info!(event = "snapshot", sequence = sequence.0, bytes, "saved a snapshot");
                self.saved = Some(sequence.0);
                self.state.mark_saved(sequence);
                self.last_size.store(bytes, Ordering::Relaxed);
                self.meters.snapshots.observe(started.elapsed().as_secs_f64());
                self.meters.snapshot_bytes.store(bytes, Ordering::Relaxed);
            }
            Err(SnapshotError::Full(error)) => {
                self.state.swap_full(true);
                tracing::error!(event = "disk_full", %error, sequence = sequence.0, "no disk space for a snapshot; will retry");
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        if self.state.swap_full(false) {
            tracing::info!(event = "disk_has_room", "the disk has free space again: snapshots resume");
        }
        self.report(FromExecutor::Snapshot(sequence));
        Ok(true)
    }

    fn report(&self, report: FromExecutor) {
        // Sends to the core fail only during shutdown.
        let _ = self.reports.send(ExecutorReport::Execution(report));
        self.core.wake();
    }
}

/// Reports each chunk that is read as progress, because a whole snapshot may take minutes.
struct WatchedChunks {
    chunks: Arc<dyn Snapshot>,
    watchdog: Arc<Watchdog>,
}

impl Snapshot for WatchedChunks {
    fn chunk_count(&self) -> u32 {
        self.chunks.chunk_count()
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        self.watchdog.progress(Worker::Snapshot);
        self.chunks.chunk(index)
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        self.chunks.stored_chunk(index)
    }
}
