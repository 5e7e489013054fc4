//! Beginning anew: a segment starts with the records that stand for all before it, its base. It is written when a snapshot is
//! begun, and adopted once that is durable: only then do the older segments go. So what is written meanwhile need not be copied.

use super::segment::{self, Header};
use super::{Journal, JournalError, frame};
use crate::Disk;

/// A base is written in frames of about this many bytes.
pub(super) const COMPACTION_FRAME_BYTES: usize = 4 << 20;

/// So many obsolete segments are removed while one is written.
const REMOVALS_PER_SEGMENT: u64 = 4;
/// And one after so many frames, however small they are.
const FRAMES_PER_REMOVAL: u64 = 256;

/// A base that is not adopted yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PendingCompaction {
    /// As it is once it is adopted.
    pub header: Header,
    /// What `bytes` counted when it was complete.
    bytes: u64,
}

impl<D: Disk> Journal<D> {
    /// Writes the records that stand for all so far, at the beginning of a new segment. Nothing is removed yet: whoever reads the
    /// journal finds all older records, and these behind them. One that was begun before is no base any more. After `Full`
    /// nothing has changed.
    pub fn begin_compaction(&mut self, live: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        self.unless_poisoned(|journal| journal.write_compaction_point(live))
    }

    /// From now on the journal begins with the newest base: what is older is obsolete. One such segment is removed at once, the others
    /// as writing goes on. No base, no effect. A crash at any moment leaves all the records, or those from the base on. It takes
    /// no room.
    pub fn finish_compaction(&mut self) -> Result<(), JournalError> {
        self.unless_poisoned(Self::activate_compaction_point)
    }

    fn write_compaction_point(&mut self, live: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        let groups = frame_groups(live);
        let length = groups.iter().fold(0, |sum: usize, group| sum.saturating_add(frame::length(group))) as u64;
        let header = self.begin_segment(length)?;
        let file = segment::temporary_name(header.number);
        // From here on it holds more than zeros.
        self.preallocated = 0;
        let mut end = segment::HEADER as u64;
        let mut chain = self.chain;
        let compaction_frames = u32::try_from(groups.len()).ok();
        for group in groups {
            let (frame, next) = self.encode(&chain, group)?;
            self.disk.write_at(&file, end, &frame)?;
            end = end.saturating_add(frame.len() as u64);
            chain = next;
        }
        self.enter_segment(header.clone(), end)?;
        self.chain = chain;
        self.bytes_since_compaction = self.bytes_since_compaction.saturating_add(length);
        self.pending =
            Some(PendingCompaction { header: Header { compaction_frames, ..header }, bytes: self.bytes_since_compaction });
        Ok(())
    }

    /// The header is one sector: it is written whole or not at all.
    fn activate_compaction_point(&mut self) -> Result<(), JournalError> {
        let Some(PendingCompaction { header, bytes }) = self.pending.take() else { return Ok(()) };
        let file = segment::name(header.number);
        self.disk.write_at(&file, 0, &header.encode())?;
        self.disk.sync(&file)?;
        self.bytes_since_compaction = self.bytes_since_compaction.saturating_sub(bytes);
        // With all that the base before has left, or they could pile up.
        let left = self.obsolete.clone().count();
        self.obsolete.end = header.number;
        self.remove_obsolete(left.saturating_add(1))
    }

    /// A removal may take as long as a hundred syncs, and votes wait behind it: all at once could outlast the time-out (R10).
    /// `before`: what `bytes` counted before the last frame.
    pub(super) fn remove_obsolete_if_due(&mut self, before: u64) -> Result<(), JournalError> {
        let step = self.segment.default_size / REMOVALS_PER_SEGMENT;
        let is_due = before.checked_div(step) != self.bytes_since_compaction.checked_div(step);
        self.remove_obsolete(usize::from(is_due || self.chain.counter.is_multiple_of(FRAMES_PER_REMOVAL)))
    }

    /// Whether these removals are durable does not matter: `open` ignores and removes what is older than the newest base.
    pub(super) fn remove_obsolete(&mut self, limit: usize) -> Result<(), JournalError> {
        for number in self.obsolete.by_ref().take(limit) {
            self.disk.remove(&segment::name(number))?;
        }
        Ok(())
    }
}

/// The records in groups of about `BASE_FRAME` bytes, one frame each.
pub(super) fn frame_groups<R: AsRef<[u8]>>(live: &[R]) -> Vec<&[R]> {
    let mut groups = Vec::new();
    let mut rest = live;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = rest.iter().take_while(|record| {
            bytes = frame::length(std::slice::from_ref(*record)).saturating_add(bytes);
            bytes <= COMPACTION_FRAME_BYTES
        });
        let (group, later) = rest.split_at(fits.count().max(1));
        groups.push(group);
        rest = later;
    }
    groups
}
