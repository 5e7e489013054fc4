//! The health of the saved state, as recovery and then the snapshot thread publish it.

use crate::shared::publisher::Publisher;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The failures that concern snapshots and their chunk files.
#[derive(Debug, Default)]
pub struct SnapshotState {
    is_full: AtomicBool,
    is_damaged: AtomicBool,
    damaged_chunks: AtomicU64,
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

    pub fn mark_intact(&self) {
        self.is_damaged.store(false, Ordering::Relaxed);
    }
}
