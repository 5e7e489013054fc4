//! Removes the files in a home that still hold the data which a purge has erased from the state (R39).

use crate::shared::executor_state::ExecutorState;
use crate::shared::journal_state::JournalState;
use pbft_message::SequenceNumber;
use pbft_replica::{ErasurePolicy, discard_forensics};
use pbft_storage::{Disk, FileDisk, SnapshotError, Snapshots};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The default directory, in a replica's home, in which scheduled backups are staged.
pub const STAGING_DIRECTORY: &str = "backup-staging";
/// This empty file is in `data/` while the work is unfinished. A restart does not replay a purge that a snapshot covers.
const MARKER_FILE: &str = "erasing";

/// The snapshot thread's part in a purge.
pub struct Eraser {
    policy: ErasurePolicy,
    data: FileDisk,
    staging: PathBuf,
    /// Whether the service can purge at all.
    can_purge: bool,
    /// The last purge that the executor has reported.
    last_purge: SequenceNumber,
    has_marker: bool,
    /// Whether the staged backup may be from before a purge.
    is_staging_outdated: bool,
    started: Instant,
    executor: Arc<ExecutorState>,
    journal: Arc<JournalState>,
}

impl Eraser {
    pub fn new(home: &Path, data: FileDisk, can_purge: bool, executor: Arc<ExecutorState>, journal: Arc<JournalState>) -> Self {
        Self {
            policy: ErasurePolicy::default(),
            data,
            staging: home.join(STAGING_DIRECTORY),
            can_purge,
            last_purge: SequenceNumber::GENESIS,
            has_marker: false,
            is_staging_outdated: false,
            started: Instant::now(),
            executor,
            journal,
        }
    }

    /// Takes up the work that an earlier run has left unfinished.
    pub fn resume(&mut self, snapshots: &mut Snapshots<FileDisk>) -> Result<(), SnapshotError> {
        self.has_marker = self.data.list()?.iter().any(|file| file == MARKER_FILE);
        if self.has_marker {
            // Without a snapshot, the replica meets the purge again in its journal or in a fetched state.
            self.policy.record_purge(SequenceNumber(snapshots.list()?.pop().unwrap_or(0)));
        }
        Ok(())
    }

    /// Records a fetched state. It does not show whether the batches that it skips had a purge, so it counts as one.
    pub fn record_installed(&mut self, sequence: SequenceNumber) {
        if self.can_purge {
            self.policy.record_purge(self.executor.last_purge());
            self.policy.record_purge(sequence);
        }
    }

    /// The sequence number from which a stable state should be saved now.
    pub fn wanted_snapshot(&self) -> Option<SequenceNumber> {
        self.policy.wanted_snapshot(self.started.elapsed())
    }

    /// Takes note of new purges, and does the work that needs no snapshot. Call it regularly, and before each snapshot, whose sync
    /// then makes the marker durable.
    pub fn advance(&mut self) {
        self.notice_purge();
        self.policy.record_compaction(self.journal.compacted_through());
        if self.is_staging_outdated {
            self.clear_staging();
        }
        let is_unfinished = self.policy.is_pending() || self.is_staging_outdated;
        if is_unfinished != self.has_marker {
            let changed = if is_unfinished { self.data.create(MARKER_FILE) } else { self.data.remove(MARKER_FILE) };
            // Any other failure, such as a full disk, may pass, so the next call tries again.
            if changed.err().is_none_or(|error| error.source.kind() == ErrorKind::NotFound) {
                self.has_marker = is_unfinished;
            }
        }
    }

    /// Removes the older snapshots, if they hold purged data. The one at `sequence` must be durable, and `took` this long to save.
    pub fn replace_older(
        &mut self,
        snapshots: &mut Snapshots<FileDisk>,
        sequence: SequenceNumber,
        took: Duration,
    ) -> Result<(), SnapshotError> {
        if !self.policy.must_replace_older(sequence) {
            return Ok(());
        }
        snapshots.keep_newest(1, sequence.0)?;
        self.data.sync_directory()?;
        snapshots.remove_unused_chunks(sequence.0)?;
        self.policy.record_replacement(self.started.elapsed(), sequence, took);
        self.is_staging_outdated = true;
        Ok(())
    }

    fn notice_purge(&mut self) {
        let purge = self.executor.last_purge();
        if purge == self.last_purge {
            return;
        }
        self.last_purge = purge;
        self.policy.record_purge(purge);
        match discard_forensics(&mut self.data, purge) {
            Ok(files) if files.is_empty() => {}
            Ok(files) => tracing::warn!(event = "purged", ?files, "removed a diverged state, because it is from before a purge"),
            Err(error) => {
                tracing::error!(event = "removal_failed", %error, "cannot remove a diverged state that may hold purged values")
            }
        }
    }

    /// The replica does not depend on the staged backup, so a failure is only logged.
    fn clear_staging(&mut self) {
        match remove_staged_backups(&self.staging) {
            // A backup is running. It may have read the replica's files before the purge.
            Err(TryLockError::WouldBlock) => return,
            Err(TryLockError::Error(error)) if error.kind() != ErrorKind::NotFound => {
                let path = self.staging.display();
                tracing::error!(event = "removal_failed", %error, %path, "cannot remove a backup that may hold purged values; delete it");
            }
            _ => {}
        }
        self.is_staging_outdated = false;
    }
}

/// Removes the copies that `pbft backup run` keeps, each in a directory that is named after its cluster. The next run makes a new one.
fn remove_staged_backups(staging: &Path) -> Result<(), TryLockError> {
    let directory = File::open(staging).map_err(TryLockError::Error)?;
    // A run waits for a shared lock, whereas it takes an exclusive one for another run, and fails.
    directory.try_lock_shared()?;
    remove_cluster_directories(staging).map_err(TryLockError::Error)
}

fn remove_cluster_directories(staging: &Path) -> io::Result<()> {
    for entry in fs::read_dir(staging)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(is_cluster_id) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

fn is_cluster_id(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
