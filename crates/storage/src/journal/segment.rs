//! The header format and file names of journal segments.
//!
//! A segment is a file of fixed size, filled with zeros before its first frame is written. Its first sector is the header:
//!
//! ```text
//! magic 8 | format version u32 | flags u32 | compaction frames u32 | number u64 | size u64 | default size u64 | counter u64
//! | chain 32 | cluster id 32 | owner's public key 32 | marker 16 | crc32c u32 | zeros to the end of the sector
//! ```
//!
//! The default size is a multiple of the sector size, and its lowest bit says that the journal has an end file. Releases that know
//! no end file refuse any new field or flag, but accept an odd size and pass it on to their segments.
//!
//! In every format version the magic and the version come first, and the first 168 bytes end with their checksum.
//!
//! A segment gets its final name only after its header and any compaction frames are durable. The header is rewritten once if the
//! segment becomes the compaction point. It fills one sector, so it cannot be torn.

use super::frame::{Chain, Marker, SECTOR};
use crate::Identity;
use crate::fields::{FieldReader, HeaderError, append_checksum, strip_checksum};

/// The name of the file that records how far the journal in its directory has been written.
pub const END_FILE: &str = "end-of-journal";

pub const HEADER: usize = SECTOR;
const FIELDS: usize = 168;
/// The format version. Version 1 is unsupported: its frames were unaligned, so some corruption looked like a torn tail.
pub const FORMAT: u32 = 2;
const MAGIC: &[u8; 8] = b"PBFTJRNL";
const COMPACTION_POINT_FLAG: u32 = 1;
const END_FILE_BIT: u64 = 1;

/// The header of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// `Some` if the segment is a compaction point and so needs no earlier segment. The value is the number of leading frames
    /// that were written before the file got its final name.
    pub compaction_frames: Option<u32>,
    /// The segment's number, starting at 1. It determines the file name.
    pub number: u64,
    /// The file's length in bytes.
    pub size: u64,
    /// The length in bytes of new segments, unless their content needs more.
    pub default_size: u64,
    /// The journal had a durable end file when the segment was created, so a missing one has been lost.
    pub has_end_file: bool,
    /// The state of the hash chain before the segment's first frame.
    pub chain: Chain,
    pub identity: Identity,
    pub marker: Marker,
}

impl Header {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&FORMAT.to_le_bytes());
        let flags = if self.compaction_frames.is_some() { COMPACTION_POINT_FLAG } else { 0 };
        out.extend_from_slice(&flags.to_le_bytes());
        out.extend_from_slice(&self.compaction_frames.unwrap_or(0).to_le_bytes());
        let default_size = self.default_size | if self.has_end_file { END_FILE_BIT } else { 0 };
        for field in [self.number, self.size, default_size, self.chain.counter] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        out.extend_from_slice(self.chain.digest.as_bytes());
        self.identity.encode(&mut out);
        out.extend_from_slice(&self.marker);
        append_checksum(&mut out);
        out.resize(HEADER, 0);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        let (fields, rest) = bytes.split_at_checked(FIELDS).ok_or(HeaderError::Damaged)?;
        let mut start = FieldReader(fields);
        if start.array().as_ref() != Some(MAGIC) {
            return Err(HeaderError::Damaged);
        }
        // Check the version before the checksum, because another version may compute the checksum differently.
        match start.u32() {
            Some(FORMAT) if rest.iter().any(|byte| *byte != 0) => Err(HeaderError::Damaged),
            Some(FORMAT) => {
                strip_checksum(fields).ok_or(HeaderError::Damaged)?;
                Self::decode_fields(&mut start).ok_or(HeaderError::Damaged)
            }
            Some(other) => Err(HeaderError::Format(other)),
            None => Err(HeaderError::Damaged),
        }
    }

    fn decode_fields(fields: &mut FieldReader<'_>) -> Option<Self> {
        let (flags, compaction_frames) = (fields.u32()?, fields.u32()?);
        let (number, size, default_size) = (fields.u64()?, fields.u64()?, fields.u64()?);
        Some(Self {
            compaction_frames: (flags == COMPACTION_POINT_FLAG).then_some(compaction_frames),
            number,
            size,
            default_size: default_size & !END_FILE_BIT,
            has_end_file: default_size & END_FILE_BIT != 0,
            chain: Chain { counter: fields.u64()?, digest: fields.digest()? },
            identity: Identity::decode(fields)?,
            marker: fields.array()?,
        })
    }
}

const PREFIX: &str = "journal-";
const SUFFIX: &str = ".log";
const TEMPORARY_SUFFIX: &str = ".tmp";

/// The file name of the segment with this number.
pub fn name(number: u64) -> String {
    format!("{PREFIX}{number:08}{SUFFIX}")
}

/// The file name of the segment until it is complete.
pub fn temporary_name(number: u64) -> String {
    format!("{PREFIX}{number:08}{TEMPORARY_SUFFIX}")
}

/// The number in a segment's name; `None` for other files.
pub fn number(file: &str) -> Option<u64> {
    let number = file.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()?;
    (name(number) == file).then_some(number)
}

/// Whether `file` is the name of a complete journal segment.
pub fn is_segment(file: &str) -> bool {
    number(file).is_some()
}

/// Whether `file` is the name of an incomplete segment.
pub fn is_temporary(file: &str) -> bool {
    file.starts_with(PREFIX) && file.ends_with(TEMPORARY_SUFFIX)
}
