//! The write-ahead journal. A replica's votes are made durable here, in order, before they are sent (R15).

mod compaction;
mod end;
mod error;
mod frame;
mod inspection;
mod recovery;
mod seal;
mod segment;
#[cfg(test)]
mod tests;

pub use error::{CreateError, JournalError, OpenError};
pub use inspection::{Inspection, Location, Summary, TornTail};
pub use segment::{END_FILE, is_segment};

use crate::{Disk, DiskError, Identity};
use end::{End, EndFile};
use frame::{Chain, FrameKey};
use pbft_crypto::Digest;
use recovery::{Recovered, Scan};
use segment::Header;
use std::ops::Range;

/// The default length of a segment in bytes: 16 MiB.
pub const SEGMENT_SIZE: u64 = 16 << 20;

/// Space is reserved, and zeros are written, in pieces of this size.
const ZERO_FILL_BYTES: usize = 1 << 20;
/// Zeros are written ahead of the frames only while their mean size is below this.
const MAX_ZEROED_FRAME_BYTES: u64 = 64 << 10;

/// An append-only log of opaque records, stored in the segment files `journal-00000001.log` and so on.
///
/// Call [`create`](Self::create) once, when the replica's key is generated, and [`open`](Self::open) at every start.
/// [`commit`](Self::commit) writes a group of records as one frame with one sync; send messages that depend on the records only
/// after it returns. When [`bytes`](Self::bytes) has grown, [`begin_compaction`](Self::begin_compaction) and
/// [`finish_compaction`](Self::finish_compaction) discard old records. After any disk error except [`JournalError::Full`], the
/// process must exit.
///
/// The disk is assumed to write each sector atomically. Recovery can then distinguish a frame torn by a crash from an
/// acknowledged frame that was corrupted later, unless the corruption consists of zeros at the end of the journal. A last frame
/// with zeroed sectors looks torn, and trailing frames that are all zeros look as if they were never written. Call
/// [`seal`](Self::seal) when idle: the frames before a seal are protected from both. A missing file is always detected, because
/// the [end file](END_FILE) names the newest segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Journal<D> {
    disk: D,
    /// The header of the newest segment.
    segment: Header,
    file: String,
    /// The numbers of the obsolete segments still to be removed. The range ends at the compaction point.
    obsolete: Range<u64>,
    /// The offset of the next frame in the newest segment.
    end: u64,
    key: FrameKey,
    chain: Chain,
    bytes_since_compaction: u64,
    /// The compaction in progress.
    pending: Option<PendingCompaction>,
    /// The last frame is empty or was written by a compaction, so corruption of records cannot be mistaken for a torn tail.
    sealed: bool,
    /// The number of bytes reserved in the next segment's file so far; 0 if there is no such file.
    preallocated: u64,
    /// The offset in the newest segment from which its space may be only reserved.
    zeroed: u64,
    /// The moving average of the lengths of recent frames.
    mean_frame_bytes: u64,
    /// A disk operation has failed, and all further writes are refused.
    poisoned: bool,
    end_file: EndFile,
    is_compacted: bool,
}

impl<D: Disk> Journal<D> {
    /// Reads any replica's journal without modifying it, and calls `on_record` for each live record in order. On an error,
    /// `on_record` has seen the records before the damage.
    pub fn read(disk: D, on_record: impl FnMut(Location<'_>, &[u8])) -> Result<Summary, OpenError> {
        Self::inspect(disk, on_record).map(|inspection| inspection.summary)
    }

    /// Like [`read`](Self::read), with a fuller result.
    pub fn inspect(mut disk: D, on_record: impl FnMut(Location<'_>, &[u8])) -> Result<Inspection, OpenError> {
        recovery::recover(&mut disk, None, on_record).map(Recovered::inspection)
    }

    /// Reads what is left of a journal that may be damaged: each segment, even an obsolete one, up to its first invalid frame.
    /// Returns the owner. The records may have gaps, so use only those that carry their own proof.
    pub fn read_remains(mut disk: D, on_record: impl FnMut(Location<'_>, &[u8])) -> Result<Identity, OpenError> {
        recovery::read_remains(&mut disk, on_record)
    }

    /// Durably creates the journal of a new replica. Fails if a journal exists.
    ///
    /// `secret` must be random and need not be kept. The marker that identifies this journal's frames is derived from it, so that
    /// a client cannot craft a request that looks like a frame. Segments are `segment_size` bytes long, or longer if a frame
    /// needs it.
    pub fn create(mut disk: D, identity: &Identity, secret: &[u8; 32], segment_size: u64) -> Result<Self, CreateError> {
        if let Some(file) = disk.list()?.into_iter().find(|file| segment::number(file).is_some()) {
            return Err(CreateError::Exists { file });
        }
        let seed = Digest::of("pbft journal", &[identity.cluster.as_bytes(), identity.owner.as_bytes(), secret]);
        let marker = Digest::of("pbft journal marker", &[seed.as_bytes()]);
        let chain = Chain { counter: 1, digest: Digest::of("pbft journal chain", &[seed.as_bytes()]) };
        let marker = marker.as_bytes().first_chunk().copied().unwrap_or_default();
        let sector = frame::SECTOR as u64;
        let size = segment_size.max(sector).checked_next_multiple_of(sector).unwrap_or(SEGMENT_SIZE);
        let (compaction_frames, identity) = (Some(0), *identity);
        let header = Header { compaction_frames, number: 1, size, default_size: size, has_end_file: true, chain, identity, marker };
        End::new(&header, chain.counter).create(&mut disk)?;
        reserve(&mut disk, &segment::temporary_name(1), &mut 0, size)?;
        finish_segment(&mut disk, &header)?;
        Ok(Self {
            disk,
            segment: header,
            file: segment::name(1),
            obsolete: 1..1,
            end: segment::HEADER as u64,
            key: FrameKey::new(marker),
            chain,
            bytes_since_compaction: 0,
            pending: None,
            sealed: true,
            preallocated: 0,
            zeroed: 0,
            mean_frame_bytes: 0,
            poisoned: false,
            end_file: EndFile::Current,
            is_compacted: false,
        })
    }

    /// Permanently binds an empty journal that was created without a cluster (`Digest::ZERO`) to the cluster of `identity`. Any
    /// other journal is left unchanged; [`open`](Self::open) checks its identity.
    pub fn bind(mut disk: D, identity: &Identity) -> Result<(), DiskError> {
        let unbound = Identity { cluster: Digest::ZERO, ..*identity };
        let recovered = recovery::recover(&mut disk, Some(&unbound), |_, _| ());
        let Ok(Recovered { oldest, newest, scan: Scan { chain, records: 0, .. }, .. }) = recovered else { return Ok(()) };
        let header =
            Header { compaction_frames: Some(0), number: newest.number.saturating_add(1), chain, identity: *identity, ..newest };
        reserve(&mut disk, &segment::temporary_name(header.number), &mut 0, header.size)?;
        finish_segment(&mut disk, &header)?;
        if header.has_end_file {
            End::new(&header, chain.counter).write(&mut disk)?;
        }
        (oldest.number..header.number).try_for_each(|number| disk.remove(&segment::name(number)))
    }

    /// Opens the journal and calls `on_record` for each live record in order.
    ///
    /// The rest of the newest segment is overwritten with zeros, and a torn tail that was found there is returned. Files left by
    /// interrupted operations are removed. If the journal is refused, the disk is unchanged and the caller must discard the records
    /// that it has seen.
    pub fn open(
        mut disk: D,
        identity: &Identity,
        on_record: impl FnMut(Location<'_>, &[u8]),
    ) -> Result<(Self, Option<TornTail>), OpenError> {
        let recovered = recovery::recover(&mut disk, Some(identity), on_record)?;
        let Recovered { oldest, newest, last_frame, scan, torn, leftovers, recorded_end, is_compacted } = recovered;
        let file = segment::name(newest.number);
        // Erase the whole tail, even if it reads as zeros. If an earlier start erased a torn frame and its sync failed, the zeros
        // are only in the page cache, and a power failure would bring the frame's sectors back behind newer frames.
        let zeroed = newest.size;
        let tail_bytes = (zeroed as usize).saturating_sub(scan.end);
        disk.write_at(&file, scan.end as u64, &vec![0; tail_bytes])?;
        // A process killed before its sync leaves a frame that is readable but not durable, and the replica is about to rely on
        // it. After a failed sync the kernel may even consider the pages clean, so rewrite the last frame before syncing. It must not
        // be read again, because the kernel may have evicted those pages since the scan.
        disk.write_at(&file, scan.last.start as u64, &last_frame)?;
        disk.sync(&file)?;
        // Do the same for the header that marks the compaction point, before older segments are removed.
        let first = segment::name(oldest.number);
        disk.write_at(&first, 0, &oldest.encode())?;
        disk.sync(&first)?;
        disk.sync_directory()?;
        for leftover in leftovers {
            disk.remove(&leftover)?;
        }
        let Scan { key, chain, end, bytes_since_compaction, sealed, .. } = scan;
        let (end, pending, preallocated, poisoned) = (end as u64, None, 0, false);
        let (segment, obsolete) = (newest, oldest.number..oldest.number);
        let journal = Self {
            disk,
            segment,
            file,
            obsolete,
            end,
            key,
            chain,
            bytes_since_compaction,
            pending,
            sealed,
            preallocated,
            zeroed,
            mean_frame_bytes: 0,
            poisoned,
            end_file: if recorded_end.is_some() { EndFile::Inherited } else { EndFile::Absent },
            is_compacted,
        };
        Ok((journal, torn))
    }

    /// Writes the records as one frame and syncs it. Does nothing if `records` is empty. After [`JournalError::Full`] nothing was
    /// written, and the call may be retried.
    pub fn commit(&mut self, records: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        self.unless_poisoned(|journal| {
            journal.take_over_end_file()?;
            let before = journal.bytes_since_compaction;
            journal.write_frame(records)?;
            journal.remove_obsolete_if_due(before)?;
            journal.preallocate_ahead()
        })
    }

    /// If the last frame holds committed records, names it in the end file and appends an empty frame. Later corruption of those
    /// records then cannot be mistaken for a torn tail. Meant for idle periods, so it also removes one obsolete segment.
    pub fn seal(&mut self) -> Result<(), JournalError> {
        if !self.obsolete.is_empty() {
            self.unless_poisoned(|journal| journal.remove_obsolete(1))?;
        }
        if self.sealed {
            return Ok(());
        }
        self.unless_poisoned(|journal| {
            journal.record_end()?;
            journal.write_frame::<&[u8]>(&[])
        })
    }

    /// Stops hashing large frames, until the journal is opened again. Releases up to 0.1.1 take such a frame for damage, so call
    /// this only once they could not use the journal anyway.
    pub const fn chain_large_frames_by_checksum(&mut self) {
        self.key.chains_by_checksum = true;
    }

    /// Whether a compaction has discarded earlier records.
    pub const fn is_compacted(&self) -> bool {
        self.is_compacted
    }

    /// The bytes written after the compaction point's records, or since creation if the journal was never compacted.
    pub fn bytes(&self) -> u64 {
        self.bytes_since_compaction
    }

    /// The underlying disk, for callers that store snapshots on the same [`Disk`].
    pub fn disk_mut(&mut self) -> &mut D {
        &mut self.disk
    }

    /// Drops the journal without any further write, as a crash would, and returns the disk.
    pub fn into_disk(self) -> D {
        self.disk
    }

    /// Runs `operation` unless an earlier one failed. After a failed write or sync the disk's state is unknown, so nothing is
    /// retried (R15).
    fn unless_poisoned(&mut self, operation: impl FnOnce(&mut Self) -> Result<(), JournalError>) -> Result<(), JournalError> {
        if self.poisoned {
            return Err(JournalError::Poisoned);
        }
        let result = operation(self);
        self.poisoned = matches!(result, Err(JournalError::Disk(_)));
        result
    }

    fn write_frame<R: AsRef<[u8]>>(&mut self, records: &[R]) -> Result<(), JournalError> {
        let (frame, chain) = self.encode(&self.chain, records)?;
        let length = frame.len() as u64;
        if self.end.saturating_add(length) > self.segment.size {
            let header = match self.begin_segment(length) {
                Err(error @ JournalError::Full(_)) => return Err(self.discard_next_segment(error)),
                begun => begun?,
            };
            self.enter_segment(header, segment::HEADER as u64)?;
        }
        self.zero_ahead(self.end.saturating_add(length))?;
        self.disk.write_at(&self.file, self.end, &frame)?;
        self.disk.sync(&self.file)?;
        self.end = self.end.saturating_add(length);
        self.chain = chain;
        self.bytes_since_compaction = self.bytes_since_compaction.saturating_add(length);
        self.mean_frame_bytes = self.mean_frame_bytes.saturating_mul(7).saturating_add(length) / 8;
        self.sealed = records.is_empty();
        Ok(())
    }

    /// Writes a piece of zeros after the next frame, which ends at `end`, so that the syncs of later frames need not update metadata.
    /// That would double the bytes written for large frames, and they need few syncs.
    fn zero_ahead(&mut self, end: u64) -> Result<(), DiskError> {
        let has_room = end.saturating_add(MAX_ZEROED_FRAME_BYTES) <= self.segment.size;
        if end <= self.zeroed || !has_room || self.mean_frame_bytes >= MAX_ZEROED_FRAME_BYTES {
            return Ok(());
        }
        self.zeroed = end.saturating_add(ZERO_FILL_BYTES as u64).min(self.segment.size);
        self.disk.write_at(&self.file, end, &vec![0; self.zeroed.saturating_sub(end) as usize])
    }

    fn encode(&self, chain: &Chain, records: &[impl AsRef<[u8]>]) -> Result<(Vec<u8>, Chain), JournalError> {
        frame::encode(&self.key, chain, records).ok_or_else(|| JournalError::TooLarge { bytes: frame::length(records) })
    }

    /// Preallocates the next segment under its temporary name, with space for `frame_bytes`, and returns its header.
    fn begin_segment(&mut self, frame_bytes: u64) -> Result<Header, JournalError> {
        let needed = frame_bytes.saturating_add(segment::HEADER as u64);
        let size = self.segment.default_size.max(needed).max(self.preallocated);
        self.preallocate(size)?;
        let number = self.segment.number.saturating_add(1);
        let has_end_file = self.segment.has_end_file || self.end_file == EndFile::Current;
        Ok(Header { compaction_frames: None, number, size, has_end_file, chain: self.chain, ..self.segment.clone() })
    }

    /// Preallocates the next segment gradually while the second half of this one fills, so that no commit waits for all of it. A
    /// full disk is ignored here and reported by the commit that needs the segment.
    fn preallocate_ahead(&mut self) -> Result<(), JournalError> {
        let ahead = self.end.saturating_mul(2).saturating_sub(self.segment.size);
        let pieces = ahead.checked_next_multiple_of(ZERO_FILL_BYTES as u64).unwrap_or(ahead);
        match self.preallocate(pieces.min(self.segment.default_size)) {
            Err(JournalError::Full(_)) => Ok(()),
            other => other,
        }
    }

    /// Removes the partly preallocated next segment when the disk is full, and returns the error to report. The snapshot that
    /// allows the next compaction may need the space.
    fn discard_next_segment(&mut self, full: JournalError) -> JournalError {
        let file = segment::temporary_name(self.segment.number.saturating_add(1));
        // The file does not exist if the disk was too full to create it.
        let exists = self.disk.list().map(|files| files.contains(&file));
        match exists.and_then(|exists| if exists { self.disk.remove(&file) } else { Ok(()) }) {
            Ok(()) => {
                self.preallocated = 0;
                full
            }
            Err(error) => error.into(),
        }
    }

    fn preallocate(&mut self, size: u64) -> Result<(), JournalError> {
        if size <= self.preallocated {
            return Ok(());
        }
        let file = segment::temporary_name(self.segment.number.saturating_add(1));
        match reserve(&mut self.disk, &file, &mut self.preallocated, size).map_err(JournalError::from_temporary_file) {
            Err(JournalError::Full(_)) if !self.obsolete.is_empty() => {
                self.remove_obsolete(1)?;
                self.preallocate(size)
            }
            preallocated => preallocated,
        }
    }

    fn enter_segment(&mut self, header: Header, end: u64) -> Result<(), DiskError> {
        finish_segment(&mut self.disk, &header)?;
        self.file = segment::name(header.number);
        self.segment = header;
        self.end = end;
        self.zeroed = 0;
        self.preallocated = 0;
        self.sealed = true;
        self.record_end()
    }
}

/// Extends `file` with space that reads as zeros from `preallocated` bytes to `size`, creating it if `preallocated` is 0.
fn reserve(disk: &mut impl Disk, file: &str, preallocated: &mut u64, size: u64) -> Result<(), DiskError> {
    if *preallocated == 0 && size > 0 {
        disk.create(file)?;
    }
    while *preallocated < size {
        let piece = size.saturating_sub(*preallocated).min(ZERO_FILL_BYTES as u64);
        disk.reserve(file, *preallocated, piece as usize)?;
        *preallocated = preallocated.saturating_add(piece);
    }
    Ok(())
}

/// Writes and syncs a new segment's header, then renames the file. The rename makes it part of the journal.
fn finish_segment(disk: &mut impl Disk, header: &Header) -> Result<(), DiskError> {
    let temporary = segment::temporary_name(header.number);
    disk.write_at(&temporary, 0, &header.encode())?;
    disk.sync(&temporary)?;
    disk.rename(&temporary, &segment::name(header.number))?;
    disk.sync_directory()
}

/// A compaction that has begun but not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PendingCompaction {
    /// The header that will mark the segment as the compaction point.
    pub header: Header,
    /// The value of [`Journal::bytes`] just after the records were copied.
    bytes: u64,
}
