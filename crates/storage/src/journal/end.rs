//! The end file, which records how far a journal has been written (R15).
//!
//! Segments link only backwards, so a journal that has lost its newest segments, or whose last frames were zeroed, is valid in
//! itself. The end file shows the loss. It is one sector, which is overwritten in place and so cannot be torn:
//!
//! ```text
//! magic 8 | format version u32 | marker 16 | segment number u64 | frame counter u64 | crc32c u32 | zeros
//! ```
//!
//! The file is written only after the data that it names is durable. It may therefore lag behind the journal, but a crash never
//! leaves it ahead. It names a new segment before any record is committed there, and the last frame whenever the journal is sealed.

use super::OpenError;
use super::frame::{Marker, SECTOR};
use super::segment::{END_FILE, Header};
use crate::fields::{FieldReader, append_checksum, strip_checksum};
use crate::{Damage, Disk, DiskError};

const MAGIC: &[u8; 8] = b"PBFTJEND";
const FORMAT: u32 = 1;
const FIELDS: usize = 48;

/// A position that a journal is known to have reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    marker: Marker,
    /// The number of a segment that exists.
    pub segment: u64,
    /// All frames with a lower counter exist.
    pub counter: u64,
}

impl End {
    pub const fn new(segment: &Header, counter: u64) -> Self {
        Self { marker: segment.marker, segment: segment.number, counter }
    }

    /// Creates the end file durably.
    pub fn create(self, disk: &mut impl Disk) -> Result<(), DiskError> {
        disk.create(END_FILE)?;
        self.write(disk)?;
        disk.sync_directory()
    }

    /// Overwrites the end file durably.
    pub fn write(self, disk: &mut impl Disk) -> Result<(), DiskError> {
        let mut sector = [MAGIC.as_slice(), &FORMAT.to_le_bytes(), &self.marker].concat();
        sector.extend([self.segment, self.counter].map(u64::to_le_bytes).as_flattened());
        append_checksum(&mut sector);
        sector.resize(SECTOR, 0);
        disk.write_at(END_FILE, 0, &sector)?;
        disk.sync(END_FILE)
    }

    /// Reads the end file's bytes, or returns `None` if there is no such file.
    pub fn read_file(disk: &mut impl Disk) -> Result<Option<Vec<u8>>, DiskError> {
        let exists = disk.list()?.iter().any(|file| file == END_FILE);
        exists.then(|| disk.read_at(END_FILE, 0, SECTOR as u64)).transpose()
    }

    /// The end that `file` records for the journal of the segment `newest`. A journal that an earlier release wrote has none, and
    /// a crash may have interrupted the creation of its first one.
    pub fn of_journal(file: Option<&[u8]>, newest: &Header) -> Result<Option<Self>, OpenError> {
        let error = match file.map(Self::decode) {
            Some(Ok(end)) if end.marker == newest.marker => return Ok(Some(end)),
            Some(Ok(_)) => OpenError::BrokenChain { file: END_FILE.to_owned(), offset: 0 },
            Some(Err(error)) => error,
            None => OpenError::MissingSegment { file: END_FILE.to_owned() },
        };
        if newest.has_end_file { Err(error) } else { Ok(None) }
    }

    fn decode(sector: &[u8]) -> Result<Self, OpenError> {
        let damaged = || OpenError::Damaged { file: END_FILE.to_owned(), offset: 0, damage: Damage::Header };
        let mut fields = FieldReader(sector.get(..FIELDS).and_then(strip_checksum).ok_or_else(damaged)?);
        match fields.array().filter(|magic| magic == MAGIC).and_then(|_| fields.u32()).ok_or_else(damaged)? {
            FORMAT => Self::decode_fields(&mut fields).ok_or_else(damaged),
            found => Err(OpenError::Format { file: END_FILE.to_owned(), found, supported: FORMAT }),
        }
    }

    fn decode_fields(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { marker: fields.array()?, segment: fields.u64()?, counter: fields.u64()? })
    }
}

/// The state of an open journal's end file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndFile {
    /// The journal has none yet.
    Absent,
    /// An earlier process wrote it. It may name an older segment, or may not be durable.
    Inherited,
    /// It is durable and names the newest segment.
    Current,
}
