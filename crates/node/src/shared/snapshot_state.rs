//! The health and the progress of the saved state, as recovery and then the snapshot thread publish it.

use crate::shared::publisher::Publisher;
use pbft_message::SequenceNumber;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The failures that concern snapshots and their chunk files, and the snapshot thread's news for the executor.
#[derive(Debug, Default)]
pub struct SnapshotState {
    is_full: AtomicBool,
    is_damaged: AtomicBool,
    damaged_chunks: AtomicU64,
    saved: AtomicU64,
    /// 0 while no state is wanted.
    wanted: AtomicU64,
}

impl SnapshotState {
    /// Whether the last snapshot failed for lack of space. The next stable state is then saved regardless of the journal's size.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// `true` from a recovery that lacked a chunk file until the next snapshot.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// The number of times that the process has found a chunk file damaged or missing.
    pub fn damaged_chunks(&self) -> u64 {
        self.damaged_chunks.load(Ordering::Relaxed)
    }

    /// The sequence number of the last snapshot that this run has saved, or 0.
    pub fn saved(&self) -> SequenceNumber {
        SequenceNumber(self.saved.load(Ordering::Relaxed))
    }

    /// The sequence number from which a stable state must be saved, because the files hold purged data (R39).
    pub fn wanted(&self) -> Option<SequenceNumber> {
        Some(self.wanted.load(Ordering::Relaxed)).filter(|wanted| *wanted > 0).map(SequenceNumber)
    }
}

impl Publisher<SnapshotState> {
    /// Returns the previous value.
    pub fn swap_full(&self, is_full: bool) -> bool {
        self.is_full.swap(is_full, Ordering::Relaxed)
    }

    pub fn set_damaged_chunks(&self, count: u64) {
        self.damaged_chunks.store(count, Ordering::Relaxed);
    }

    /// Records that recovery lacked a chunk file. An earlier run may already have counted it.
    pub fn mark_damaged(&self) {
        self.damaged_chunks.fetch_max(1, Ordering::Relaxed);
        self.is_damaged.store(true, Ordering::Relaxed);
    }

    pub fn set_wanted(&self, wanted: Option<SequenceNumber>) {
        self.wanted.store(wanted.unwrap_or_default().0, Ordering::Relaxed);
    }

    /// Records a new snapshot, which also repairs the saved state.
    pub fn mark_saved(&self, sequence: SequenceNumber) {
        self.saved.store(sequence.0, Ordering::Relaxed);
        self.is_damaged.store(false, Ordering::Relaxed);
    }
}
