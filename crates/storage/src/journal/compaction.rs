//! Journal compaction, and the gradual removal of the segments that it makes obsolete.
//!
//! When a snapshot is started, the records that are still needed are copied to the start of a new segment. Once the snapshot is
//! durable, that segment becomes the *compaction point*: recovery starts there, and older segments are removed. Records committed
//! between the two steps already follow the copy, so they need not be copied.

use super::segment::{self, Header};
use super::{Journal, JournalError, PendingCompaction, frame};
use crate::Disk;
use pbft_invariant::deduct;

/// Approximate size in bytes of the frames that hold the copied records.
pub(super) const COMPACTION_FRAME_BYTES: usize = 4 << 20;

/// The number of obsolete segments removed while one segment is filled.
const REMOVALS_PER_SEGMENT: u64 = 4;
/// One obsolete segment is also removed every this many frames, however small they are.
const FRAMES_PER_REMOVAL: u64 = 256;

impl<D: Disk> Journal<D> {
    /// Starts a compaction by writing `live`, the records that replace all earlier ones, at the start of a new segment.
    ///
    /// Nothing is removed yet: a reader sees all older records, followed by these. An unfinished earlier compaction is abandoned.
    /// After [`JournalError::Full`] the journal is unchanged.
    pub fn begin_compaction(&mut self, live: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        self.unless_poisoned(|journal| journal.write_compaction_point(live))
    }

    /// Makes the journal start at the records written by the last [`begin_compaction`](Self::begin_compaction). Does nothing if
    /// no compaction is pending.
    ///
    /// Older segments become obsolete. One is removed now and the rest during later writes. A crash at any moment leaves either
    /// all records or those from the compaction point on. This step needs no free space.
    pub fn finish_compaction(&mut self) -> Result<(), JournalError> {
        self.unless_poisoned(Self::activate_compaction_point)
    }

    /// Removes one obsolete segment, if any is left. Writes remove them too, but slowly if there are few.
    pub fn remove_obsolete_segment(&mut self) -> Result<(), JournalError> {
        self.unless_poisoned(|journal| journal.remove_obsolete(1))
    }

    fn write_compaction_point(&mut self, live: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        let groups = frame_groups(live);
        let length = groups.iter().fold(0, |sum: usize, group| sum.saturating_add(frame::length(group))) as u64;
        let header = self.begin_segment(length)?;
        let file = segment::temporary_name(header.number);
        // The file is about to hold more than zeros, so it no longer counts as preallocated.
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
        self.chain = chain;
        self.enter_segment(header.clone(), end)?;
        self.bytes_since_compaction = self.bytes_since_compaction.saturating_add(length);
        self.pending =
            Some(PendingCompaction { header: Header { compaction_frames, ..header }, bytes: self.bytes_since_compaction });
        Ok(())
    }

    /// Rewrites the segment's header. This is atomic, because the header is one sector.
    fn activate_compaction_point(&mut self) -> Result<(), JournalError> {
        let Some(PendingCompaction { header, bytes }) = self.pending.take() else { return Ok(()) };
        let file = segment::name(header.number);
        self.disk.write_at(&file, 0, &header.encode())?;
        self.disk.sync(&file)?;
        deduct(&mut self.bytes_since_compaction, bytes);
        self.is_compacted = true;
        // Also remove all segments left from the previous compaction, so that they cannot pile up.
        let left = self.obsolete.clone().count();
        self.obsolete.end = header.number;
        self.remove_obsolete(left.saturating_add(1))
    }

    /// Removes at most one obsolete segment. `before` is the value of [`Journal::bytes`] before the last frame.
    ///
    /// A removal can take as long as a hundred syncs, and votes wait behind it. Removing all segments at once could exceed the
    /// view change timeout (R10).
    pub(super) fn remove_obsolete_if_due(&mut self, before: u64) -> Result<(), JournalError> {
        let step = self.segment.default_size / REMOVALS_PER_SEGMENT;
        let is_due = before.checked_div(step) != self.bytes_since_compaction.checked_div(step);
        self.remove_obsolete(usize::from(is_due || self.chain.counter.is_multiple_of(FRAMES_PER_REMOVAL)))
    }

    /// Removes up to `limit` obsolete segments. The removals need not be durable: `open` ignores and removes segments older than
    /// the compaction point.
    pub(super) fn remove_obsolete(&mut self, limit: usize) -> Result<(), JournalError> {
        for number in self.obsolete.by_ref().take(limit) {
            self.disk.remove(&segment::name(number))?;
        }
        Ok(())
    }
}

/// Splits the records into groups of about `COMPACTION_FRAME_BYTES`, one per frame.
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
