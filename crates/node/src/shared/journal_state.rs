//! The state of the journal, as the journal thread publishes it.

use crate::shared::publisher::Publisher;
use pbft_message::{Epoch, SequenceNumber};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Maximum total size of the records that are not yet durable.
pub const MAX_JOURNAL_BACKLOG_BYTES: usize = 64 << 20;

/// All fields are atomics, so the journal never waits for a reader.
#[derive(Debug, Default)]
pub struct JournalState {
    durable_epoch: AtomicU64,
    bytes: AtomicU64,
    compacted_through: AtomicU64,
    is_full: AtomicBool,
}

impl JournalState {
    /// The newest epoch whose hand-off is on the disk.
    pub fn durable_epoch(&self) -> Epoch {
        Epoch(self.durable_epoch.load(Ordering::Relaxed))
    }

    /// Bytes in the journal since the last compaction.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The sequence number up to which this run has dropped the batches from the journal.
    pub fn compacted_through(&self) -> SequenceNumber {
        SequenceNumber(self.compacted_through.load(Ordering::Relaxed))
    }

    /// Whether the journal, and so every vote, waits for free space.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }
}

impl Publisher<JournalState> {
    pub fn set_durable_epoch(&self, epoch: Epoch) {
        self.durable_epoch.store(epoch.0, Ordering::Relaxed);
    }

    pub fn set_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn set_compacted_through(&self, sequence: SequenceNumber) {
        self.compacted_through.store(sequence.0, Ordering::Relaxed);
    }

    /// Returns the previous value.
    pub fn swap_full(&self, is_full: bool) -> bool {
        self.is_full.swap(is_full, Ordering::Relaxed)
    }
}
