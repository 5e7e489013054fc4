//! Group commit: batches the core's records into journal writes, and releases their actions once the records are durable.

#[cfg(test)]
mod tests;

use crate::epoch_log::hand_off_in;
use crate::needed_snapshot::NeededSnapshot;
use pbft_invariant::deduct;
use pbft_message::{HandOff, SequenceNumber, codec};
use pbft_protocol::agreement::{Durable, Persist, Record, Unpersisted};
use pbft_storage::{Disk, Journal, JournalError};
use std::collections::VecDeque;

/// The approximate maximum of record bytes per fsync. Larger groups would need segments above the default size, which a disk that
/// has just been full may have no space for.
pub const GROUP_BYTES: usize = 4 << 20;

/// A queue of the core's effects. It makes their records durable before it releases the actions that depend on them (R15).
#[derive(Debug)]
pub struct JournalWriter<D> {
    journal: Journal<D>,
    waiting: VecDeque<Unpersisted>,
    /// The total size of `waiting`.
    bytes: usize,
    compactions: Compactions,
}

/// The sequence numbers up to which the compaction points of this run omit the batches.
#[derive(Debug)]
struct Compactions {
    begun: SequenceNumber,
    adopted: SequenceNumber,
}

impl<D: Disk> JournalWriter<D> {
    /// Creates a writer that appends to `journal`.
    pub const fn new(journal: Journal<D>) -> Self {
        let compactions = Compactions { begun: SequenceNumber::GENESIS, adopted: SequenceNumber::GENESIS };
        Self { journal, waiting: VecDeque::new(), bytes: 0, compactions }
    }

    /// Queues the core's next effects.
    pub fn push(&mut self, effects: Unpersisted) {
        self.bytes = self.bytes.saturating_add(effects.size());
        self.waiting.push_back(effects);
    }

    /// Whether the queue is empty.
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the queue holds a vote, an action or a compaction step that is waiting for a sync.
    pub fn is_awaited(&self) -> bool {
        self.waiting.iter().any(Unpersisted::is_awaited)
    }

    /// Whether the queue holds a full group, which should be written before more is pushed.
    pub const fn is_full(&self) -> bool {
        self.bytes >= GROUP_BYTES
    }

    /// Takes as many queued effects as one fsync should cover.
    pub fn next_group(&mut self) -> Option<Unpersisted> {
        let mut group = self.waiting.pop_front()?;
        let mut bytes = group.size();
        while let Some(later) = self.waiting.pop_front() {
            let with_later = bytes.saturating_add(later.size());
            let left = if with_later > GROUP_BYTES { Some(later) } else { group.join(later).err() };
            if let Some(later) = left {
                self.waiting.push_front(later);
                break;
            }
            bytes = with_later;
        }
        deduct(&mut self.bytes, bytes);
        Some(group)
    }

    /// Makes a group durable, and returns the actions that waited for it and the new durable position.
    ///
    /// After [`JournalError::Full`], the unwritten part returns to the front of the queue for a retry. Any other error is fatal:
    /// the process must exit.
    pub fn write(&mut self, group: Unpersisted) -> Result<Durable, JournalError> {
        group.persist(&mut Writer { journal: &mut self.journal, compactions: &mut self.compactions }).map_err(|(group, error)| {
            if matches!(error, JournalError::Full(_)) {
                self.bytes = self.bytes.saturating_add(group.size());
                self.waiting.push_front(*group);
            }
            error
        })
    }

    /// Seals the journal, so that later corruption of the last group is detected. Call it when idle and at shutdown. On a full
    /// disk the seal is left to the next call.
    pub fn seal(&mut self) -> Result<(), JournalError> {
        ignore_full(self.journal.seal())
    }

    /// Removes one of the segments that a compaction has made obsolete, if any is left.
    pub fn remove_obsolete_segment(&mut self) -> Result<(), JournalError> {
        self.journal.remove_obsolete_segment()
    }

    /// The underlying disk.
    pub fn disk(&mut self) -> &mut D {
        self.journal.disk_mut()
    }

    /// The bytes written since the journal was created or last compacted.
    pub fn bytes(&self) -> u64 {
        self.journal.bytes()
    }

    /// The sequence number up to which this writer has dropped the batches from the journal.
    pub const fn compacted_through(&self) -> SequenceNumber {
        self.compactions.adopted
    }
}

/// Adapts the storage journal to the core's [`Persist`] trait.
struct Writer<'a, D> {
    journal: &'a mut Journal<D>,
    compactions: &'a mut Compactions,
}

impl<D: Disk> Persist for Writer<'_, D> {
    type Error = JournalError;

    /// Writes one frame of at most `GROUP_BYTES`, or of a single larger record. Returns the number of records written.
    fn append(&mut self, records: &[Record]) -> Result<usize, JournalError> {
        let (mut frame, mut bytes) = (Vec::new(), 0_usize);
        for record in records {
            bytes = bytes.saturating_add(codec::encoded_size(record));
            if bytes > GROUP_BYTES && !frame.is_empty() {
                break;
            }
            frame.push(codec::encode(record));
        }
        self.journal.commit(&frame)?;
        if records.iter().take(frame.len()).any(|record| matches!(record, Record::FastPath)) {
            self.journal.chain_large_frames_by_checksum();
        }
        Ok(frame.len())
    }

    fn begin_base(&mut self, records: &[Record]) -> Result<(), JournalError> {
        let encoded: Vec<Vec<u8>> = records.iter().map(codec::encode).collect();
        let begun = self.journal.begin_compaction(&encoded);
        if begun.is_ok() {
            // At the start of an epoch, only the hand-off says where the records continue.
            let epoch_start = records.iter().rev().find_map(hand_off_in).map(HandOff::end);
            self.compactions.begun = NeededSnapshot::of(records).sequence().or(epoch_start).unwrap_or_default();
        }
        ignore_full(begun)
    }

    fn adopt_base(&mut self) -> Result<(), JournalError> {
        self.journal.finish_compaction()?;
        self.compactions.adopted = self.compactions.begun;
        Ok(())
    }
}

/// Treats a full disk as success. Compaction and sealing can wait, and must not delay votes that still fit.
fn ignore_full(done: Result<(), JournalError>) -> Result<(), JournalError> {
    match done {
        Err(JournalError::Full(_)) => Ok(()),
        done => done,
    }
}
