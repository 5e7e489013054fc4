//! Journal recovery: finds the live segments, reads their frames, and distinguishes corruption from a torn tail (R15).
//!
//! Frame i + 1 is written only after frame i was synced, and a segment gets its final name only after all earlier data was
//! synced. So only the very last frame can be torn: it is in the newest segment, after any compaction frames, and no frame
//! follows it. Frames are written over zeros, so a torn frame still has a sector of zeros, which a complete frame never has. Any
//! other invalid frame is corruption of acknowledged data, and the journal is refused.
//!
//! The end file shows whether the journal once reached further than its files do now.
//!
//! This module only reads. `Journal::open` discards the torn tail and removes leftover files.

use super::OpenError;
use super::end::End;
use super::frame::{self, Chain, Frame, FrameKey};
use super::inspection::{Inspection, Location, Summary, TornTail};
use super::segment::{self, Header};
use crate::fields::HeaderError;
use crate::{Damage, Disk, Identity};
use std::ops::Range;

/// The result of reading a journal: its live segments, its end, and the files to remove.
pub struct Recovered {
    pub oldest: Header,
    pub newest: Header,
    /// The bytes of the newest segment's last frame; empty if it has none.
    pub last_frame: Vec<u8>,
    pub scan: Scan,
    pub torn: Option<TornTail>,
    pub leftovers: Vec<String>,
    pub recorded_end: Option<End>,
    pub is_compacted: bool,
}

impl Recovered {
    pub fn inspection(self) -> Inspection {
        let segments = self.newest.number.saturating_sub(self.oldest.number).saturating_add(1);
        let Scan { frames, records, bytes, .. } = self.scan;
        Inspection {
            summary: Summary { identity: self.newest.identity, segments, frames, records, bytes, torn: self.torn },
            is_compacted: self.is_compacted,
            is_end_recorded: self.recorded_end.is_some_and(|end| end.segment == self.newest.number),
        }
    }
}

/// Calls `on_record` for each live record in order. On an error, the records seen are incomplete. If `identity` is `None`, any
/// owner is accepted, but all segments must have the same one.
pub fn recover(
    disk: &mut impl Disk,
    identity: Option<&Identity>,
    mut on_record: impl FnMut(Location<'_>, &[u8]),
) -> Result<Recovered, OpenError> {
    // The end file comes first, so that a running replica cannot move it beyond the segments that are read.
    let end_file = End::read_file(disk)?;
    let files = disk.list()?;
    let numbers = segment_numbers(&files);
    let newest = read_header(disk, identity, *numbers.last().ok_or(OpenError::Empty)?)?;
    let recorded_end = End::of_journal(end_file.as_deref(), &newest);
    let lost = recorded_end.as_ref().ok().copied().flatten().filter(|end| end.segment > newest.number);
    let lost = lost.map(|_| OpenError::MissingSegment { file: segment::name(newest.number.saturating_add(1)) });
    let live = match live_segments(disk, &newest.identity, &numbers) {
        Ok(live) => live,
        // If the compaction point was the newest segment, the gap among the obsolete ones is not the cause.
        Err(error) => return Err(lost.unwrap_or(error)),
    };
    let first = live.first().ok_or(OpenError::Empty)?;
    let (oldest, is_compacted) = (first.number, first.chain.counter > 1);
    if let Some(other) = live.iter().find(|header| header.marker != first.marker) {
        return Err(OpenError::BrokenChain { file: segment::name(other.number), offset: 0 });
    }
    let mut scan = Scan::new(first);
    let mut torn = None;
    let mut last_frame = Vec::new();
    let mut rest = live.iter();
    while let Some(header) = rest.next() {
        let bytes = read_segment(disk, header)?;
        scan.enter(header)?;
        scan.read_frames(header, &bytes, &mut on_record)?;
        match rest.as_slice().first() {
            Some(next) => scan.check_complete(header, &bytes, next)?,
            None => {
                torn = scan.torn_tail(header, &bytes)?;
                last_frame = bytes.get(scan.last.clone()).unwrap_or_default().to_vec();
            }
        }
    }
    lost.map_or(Ok(()), Err)?;
    let recorded_end = recorded_end?;
    if recorded_end.is_some_and(|end| end.counter > scan.chain.counter) {
        return Err(scan.damaged(&newest, Damage::Frame));
    }
    let is_leftover = |file: &&String| segment::is_temporary(file) || segment::number(file).is_some_and(|number| number < oldest);
    let leftovers = files.iter().filter(is_leftover).cloned().collect();
    Ok(Recovered { oldest: first.clone(), newest, last_frame, scan, torn, leftovers, recorded_end, is_compacted })
}

/// Calls `on_record` for the records at the start of each readable segment, oldest first. Returns the newest one's owner.
pub fn read_remains(disk: &mut impl Disk, mut on_record: impl FnMut(Location<'_>, &[u8])) -> Result<Identity, OpenError> {
    let mut owner = Err(OpenError::Empty);
    for number in segment_numbers(&disk.list()?) {
        let read = read_header(disk, None, number).and_then(|header| {
            let bytes = disk.read_at(&segment::name(number), 0, header.size)?;
            // Damage only ends this segment.
            let _ = Scan::new(&header).read_frames(&header, &bytes, &mut on_record);
            Ok(header.identity)
        });
        if read.is_ok() || owner.is_err() {
            owner = read;
        }
    }
    owner
}

/// The numbers of the segments among `files`, in ascending order.
fn segment_numbers(files: &[String]) -> Vec<u64> {
    let mut numbers: Vec<u64> = files.iter().filter_map(|file| segment::number(file)).collect();
    numbers.sort_unstable();
    numbers
}

/// The headers from the newest compaction point to the newest segment, in ascending order. Older segments are leftovers.
fn live_segments(disk: &mut impl Disk, owner: &Identity, numbers: &[u64]) -> Result<Vec<Header>, OpenError> {
    let mut live: Vec<Header> = Vec::new();
    let mut expected = *numbers.last().ok_or(OpenError::Empty)?;
    for number in numbers.iter().copied().rev() {
        if number != expected {
            break;
        }
        let header = read_header(disk, Some(owner), number)?;
        let is_compaction_point = header.compaction_frames.is_some();
        live.push(header);
        if is_compaction_point {
            live.reverse();
            return Ok(live);
        }
        expected = expected.saturating_sub(1);
    }
    Err(OpenError::MissingSegment { file: segment::name(expected) })
}

fn read_header(disk: &mut impl Disk, identity: Option<&Identity>, number: u64) -> Result<Header, OpenError> {
    let file = segment::name(number);
    let bytes = disk.read_at(&file, 0, segment::HEADER as u64)?;
    let header = match Header::decode(&bytes) {
        Ok(header) => header,
        Err(HeaderError::Format(found)) => return Err(OpenError::Format { file, found, supported: segment::FORMAT }),
        Err(HeaderError::Damaged) => return Err(OpenError::Damaged { file, offset: 0, damage: Damage::Header }),
    };
    if identity.is_some_and(|identity| header.identity != *identity) {
        return Err(OpenError::Foreign { file, found: header.identity });
    }
    if header.number != number {
        return Err(OpenError::Damaged { file, offset: 0, damage: Damage::Name });
    }
    Ok(header)
}

fn read_segment(disk: &mut impl Disk, header: &Header) -> Result<Vec<u8>, OpenError> {
    let file = segment::name(header.number);
    let found = disk.size(&file)?;
    if found != header.size {
        let damage = Damage::Size { found, expected: header.size };
        return Err(OpenError::Damaged { file, offset: found.min(header.size), damage });
    }
    Ok(disk.read_at(&file, 0, found)?)
}

/// The position and running totals of a scan through the journal.
pub struct Scan {
    pub key: FrameKey,
    pub chain: Chain,
    /// Offset of the next frame in the segment that is being read.
    pub end: usize,
    /// The byte range of that segment's last frame; empty if it has none.
    pub last: Range<usize>,
    pub frames: u64,
    pub records: u64,
    pub bytes: u64,
    pub bytes_since_compaction: u64,
    /// The last frame is empty or was written by a compaction, so corruption of records cannot be mistaken for a torn tail.
    pub sealed: bool,
}

impl Scan {
    fn new(oldest: &Header) -> Self {
        Self {
            key: FrameKey::new(oldest.marker),
            chain: oldest.chain,
            end: segment::HEADER,
            last: 0..0,
            frames: 0,
            records: 0,
            bytes: 0,
            bytes_since_compaction: 0,
            sealed: true,
        }
    }

    fn enter(&mut self, header: &Header) -> Result<(), OpenError> {
        if header.compaction_frames.is_some() {
            self.chain = header.chain;
        }
        if header.chain != self.chain {
            return Err(OpenError::BrokenChain { file: segment::name(header.number), offset: 0 });
        }
        self.end = segment::HEADER;
        self.last = 0..0;
        self.sealed = true;
        Ok(())
    }

    /// Reads a segment's records up to the first invalid frame. All compaction frames must be valid.
    fn read_frames(
        &mut self,
        header: &Header,
        bytes: &[u8],
        on_record: &mut impl FnMut(Location<'_>, &[u8]),
    ) -> Result<(), OpenError> {
        let file = segment::name(header.number);
        let compaction_frames = header.compaction_frames.unwrap_or(0);
        let mut frames = 0u32;
        while let Some(frame) = bytes.get(self.end..).and_then(|rest| Frame::decode(rest, &self.key)) {
            let Some(chain) = frame.continues(&self.chain) else {
                return Err(OpenError::BrokenChain { file, offset: self.end as u64 });
            };
            let begin = self.end as u64;
            let location = |at: usize| Location { file: &file, offset: begin.saturating_add(at as u64) };
            frame
                .for_each_record(|at, record| on_record(location(at), record))
                .ok_or_else(|| self.damaged(header, Damage::Records))?;
            let length = frame.length() as u64;
            self.chain = chain;
            let end = self.end.saturating_add(frame.length());
            self.last = self.end..end;
            self.end = end;
            self.frames = self.frames.saturating_add(1);
            self.records = self.records.saturating_add(u64::from(frame.records()));
            self.bytes = self.bytes.saturating_add(length);
            frames = frames.saturating_add(1);
            if frames > compaction_frames {
                self.bytes_since_compaction = self.bytes_since_compaction.saturating_add(length);
                self.sealed = frame.records() == 0;
            }
        }
        if frames < compaction_frames {
            return Err(self.damaged(header, Damage::Frame));
        }
        Ok(())
    }

    /// Checks that a segment with a successor is complete. It was fully synced before the successor got its name.
    fn check_complete(&self, header: &Header, bytes: &[u8], next: &Header) -> Result<(), OpenError> {
        let frames_missing = next.chain.counter > self.chain.counter;
        if frames_missing || self.tail(bytes).iter().any(|byte| *byte != 0) {
            return Err(self.damaged(header, Damage::Frame));
        }
        Ok(())
    }

    /// Checks the bytes after the newest segment's last valid frame. They must be zeros or a torn frame.
    fn torn_tail(&self, header: &Header, bytes: &[u8]) -> Result<Option<TornTail>, OpenError> {
        let tail = self.tail(bytes);
        if frame::is_zero(tail) {
            return Ok(None);
        }
        let last = tail.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        if !frame::is_torn(tail, &self.key, self.chain.counter) {
            return Err(self.damaged(header, Damage::Frame));
        }
        let (file, offset) = (segment::name(header.number), self.end as u64);
        Ok(Some(TornTail { file, offset, bytes: (last as u64).saturating_add(1) }))
    }

    fn tail<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        bytes.get(self.end..).unwrap_or_default()
    }

    fn damaged(&self, header: &Header, damage: Damage) -> OpenError {
        OpenError::Damaged { file: segment::name(header.number), offset: self.end as u64, damage }
    }
}
