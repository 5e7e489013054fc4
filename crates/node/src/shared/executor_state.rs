//! The figures of the service's state, as the executor thread publishes them.

use crate::shared::publisher::{Publisher, lock};
use pbft_message::{ProgramObstacle, Revisions, SequenceNumber};
use pbft_protocol::service::AccountMetrics;
use pbft_storage::ChunkCounts;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The executor's last report.
#[derive(Debug, Default)]
pub struct ExecutorState {
    chunk_counts: Mutex<ChunkCounts>,
    accounts: Mutex<Vec<AccountMetrics>>,
    executed: AtomicU64,
    last_purge: AtomicU64,
    revisions: Mutex<Revisions>,
    transfer_waits: AtomicBool,
    program_obstacle: Mutex<Option<ProgramObstacle>>,
}

impl ExecutorState {
    /// A copy of the figures of the chunk files, whose own lock is held while the disk is read.
    pub fn chunk_counts(&self) -> ChunkCounts {
        *lock(&self.chunk_counts)
    }

    pub fn accounts(&self) -> Vec<AccountMetrics> {
        lock(&self.accounts).clone()
    }

    /// The last executed sequence number. It is published before that batch's replies leave.
    pub fn executed(&self) -> SequenceNumber {
        SequenceNumber(self.executed.load(Ordering::Acquire))
    }

    /// The last batch of this run that has erased data, or 0. It is published before any later state is passed on to be saved.
    pub fn last_purge(&self) -> SequenceNumber {
        SequenceNumber(self.last_purge.load(Ordering::Acquire))
    }

    pub fn revisions(&self) -> Revisions {
        *lock(&self.revisions)
    }

    pub fn program_obstacle(&self) -> Option<ProgramObstacle> {
        *lock(&self.program_obstacle)
    }

    /// Whether state transfer waits for free space.
    pub fn transfer_waits(&self) -> bool {
        self.transfer_waits.load(Ordering::Relaxed)
    }
}

impl Publisher<ExecutorState> {
    pub fn set_chunk_counts(&self, counts: ChunkCounts) {
        *lock(&self.chunk_counts) = counts;
    }

    pub fn set_accounts(&self, accounts: Vec<AccountMetrics>) {
        *lock(&self.accounts) = accounts;
    }

    pub fn set_program_obstacle(&self, obstacle: Option<ProgramObstacle>) {
        *lock(&self.program_obstacle) = obstacle;
    }

    pub fn set_executed(&self, sequence: SequenceNumber) {
        self.executed.store(sequence.0, Ordering::Release);
    }

    pub fn set_last_purge(&self, sequence: SequenceNumber) {
        self.last_purge.store(sequence.0, Ordering::Release);
    }

    /// Returns the previous value.
    pub fn swap_revisions(&self, revisions: Revisions) -> Revisions {
        std::mem::replace(&mut lock(&self.revisions), revisions)
    }

    /// Returns the previous value.
    pub fn swap_transfer_waits(&self, waits: bool) -> bool {
        self.transfer_waits.swap(waits, Ordering::Relaxed)
    }
}
