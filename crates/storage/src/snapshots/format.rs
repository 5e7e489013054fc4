//! The format and names of snapshot files.
//!
//! ```text
//! magic 8 | format version u32 | cluster id 32 | owner's public key 32 | sequence u64 | chunks u32 | crc32c u32
//! | header blob as a chunk | chunks | whole-file digest 32
//! chunk = length u32, crc32c u32, bytes
//! ```
//!
//! Format 2 is for backups only. It inserts *attachments* after the header blob: their number as a chunk of 8 bytes, then each as
//! a chunk. `chunks` does not count them.
//!
//! Format 3 is for a state that is kept on disk. It is like format 2, but it may have no attachments, and each of `chunks` ends with
//! a tag: 0 after the bytes of the state's chunk, or 1 after only its digest, which names a [chunk file](crate::ChunkFiles).
//!
//! In every format version the magic and the version come first, and the first 92 bytes end with their checksum.

use crate::Identity;
use crate::fields::{FieldReader, HeaderError, append_checksum, strip_checksum};
use pbft_crypto::Digest;

/// A smaller chunk is not worth a file and a sync of its own, unless the service has asked to store it.
pub(super) const MIN_FILE_BYTES: usize = 32 << 10;
pub const HEADER: usize = 92;
pub const CHUNK_HEADER: usize = 8;
pub const DIGEST: usize = 32;
pub const FORMAT: u32 = 1;
pub const FORMAT_WITH_ATTACHMENTS: u32 = 2;
pub const FORMAT_WITH_REFERENCES: u32 = 3;
const MAGIC: &[u8; 8] = b"PBFTSNAP";

/// The fixed-size header of a snapshot file.
#[derive(Debug)]
pub struct Header {
    pub format: u32,
    pub identity: Identity,
    pub sequence: u64,
    pub chunks: u32,
}

impl Header {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&self.format.to_le_bytes());
        self.identity.encode(&mut out);
        out.extend_from_slice(&self.sequence.to_le_bytes());
        out.extend_from_slice(&self.chunks.to_le_bytes());
        append_checksum(&mut out);
        out
    }

    /// Decodes a header of any format up to `newest`.
    pub fn decode(bytes: &[u8], newest: u32) -> Result<Self, HeaderError> {
        let mut fields = FieldReader(strip_checksum(bytes).ok_or(HeaderError::Damaged)?);
        if fields.array().as_ref() != Some(MAGIC) {
            return Err(HeaderError::Damaged);
        }
        match fields.u32() {
            Some(format) if (FORMAT..=newest).contains(&format) => {
                Self::decode_fields(format, &mut fields).ok_or(HeaderError::Damaged)
            }
            Some(other) => Err(HeaderError::Format(other)),
            None => Err(HeaderError::Damaged),
        }
    }

    fn decode_fields(format: u32, fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { format, identity: Identity::decode(fields)?, sequence: fields.u64()?, chunks: fields.u32()? })
    }
}

/// A chunk of the state, as a snapshot holds it.
#[derive(Debug)]
pub enum Item {
    Inline(Vec<u8>),
    InFile(Digest),
}

impl Item {
    pub fn encode(self) -> Vec<u8> {
        let (mut bytes, tag) = match self {
            Self::Inline(bytes) => (bytes, 0),
            Self::InFile(digest) => (digest.as_bytes().to_vec(), 1),
        };
        bytes.push(tag);
        bytes
    }

    pub fn decode(mut bytes: Vec<u8>) -> Option<Self> {
        match bytes.pop()? {
            0 => Some(Self::Inline(bytes)),
            1 => Some(Self::InFile(Digest::from_bytes(bytes.try_into().ok()?))),
            _ => None,
        }
    }
}

/// The length and checksum before a chunk; `None` if its length does not fit into 32 bits.
pub fn chunk_header(chunk: &[u8]) -> Option<[u8; CHUNK_HEADER]> {
    let length = u64::from(u32::try_from(chunk.len()).ok()?);
    let checksum = u64::from(crc32c::crc32c(chunk));
    Some((length | checksum << 32).to_le_bytes())
}

/// The chunk length recorded in a chunk header.
pub fn chunk_length(header: &[u8]) -> Option<u64> {
    FieldReader(header).u32().map(u64::from)
}

/// The whole-file digest, computed chunk by chunk so that the state need not be in memory at once.
#[derive(Debug)]
pub struct FileDigest(Digest);

impl FileDigest {
    pub fn new() -> Self {
        Self(Digest::of("pbft snapshot", &[]))
    }

    pub fn add(&mut self, chunk: &[u8]) {
        self.0 = Digest::of("pbft snapshot chunk", &[self.0.as_bytes(), chunk]);
    }

    pub fn finish(self, header: &Header) -> Digest {
        Digest::of("pbft snapshot end", &[self.0.as_bytes(), &header.encode()])
    }
}

const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".bin";
const TEMPORARY_SUFFIX: &str = ".tmp";

/// The file name of the snapshot at this sequence number.
pub fn name(sequence: u64) -> String {
    format!("{PREFIX}{sequence:020}{SUFFIX}")
}

/// The name of `file` until it is complete.
pub fn temporary_name(file: &str) -> String {
    format!("{file}{TEMPORARY_SUFFIX}")
}

/// The sequence number in a snapshot's name; `None` for other files.
pub fn sequence(file: &str) -> Option<u64> {
    let sequence = file.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()?;
    (name(sequence) == file).then_some(sequence)
}

/// Whether `file` is the name of an incomplete snapshot.
pub fn is_temporary(file: &str) -> bool {
    let whole = file.strip_suffix(TEMPORARY_SUFFIX);
    whole.is_some_and(|whole| whole.ends_with(SUFFIX))
}
