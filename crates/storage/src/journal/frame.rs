//! The format of journal frames, and the detection of torn ones.
//!
//! A frame is a group of records that is written and synced together. It starts at a sector boundary and fills whole sectors, so
//! writing it never touches another frame's sector.
//!
//! ```text
//! marker 16 | counter u64 | payload length u32 | records u32 | chain 32 | crc32c of everything after the header u32
//! | crc32c of these 68 bytes u32 | payload | zeros to the end of the sector
//! payload = for each record: length u32, bytes
//! ```
//!
//! The chain value is a hash of the previous one and the payload. For a large payload it may cover only the payload's length and
//! checksum. Such a payload is mostly batches, which recovery checks by their signatures.
//!
//! On disk the frame is *whitened*: each sector is XORed with a secret pad. Whatever bytes clients put into records, no sector of
//! a frame is then all zeros, so a written sector always differs from an unwritten one.

use crate::fields::{FieldReader, append_checksum, strip_checksum};
use pbft_crypto::Digest;

/// The unit that a disk writes atomically, in bytes. Frames start at multiples of it.
pub const SECTOR: usize = 512;

/// A payload of this size or more is large.
const LARGE_BYTES: usize = 4 << 10;

pub const HEADER: usize = 72;
const LENGTH_PREFIX: usize = 4;

/// A secret value that identifies one journal's frames. It is stored in the segment headers.
pub type Marker = [u8; 16];

/// A journal's marker and the whitening pad derived from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameKey {
    marker: Marker,
    pad: Vec<u8>,
    /// Whether new large frames are chained by their checksums. Reading accepts both forms.
    pub chains_by_checksum: bool,
}

impl FrameKey {
    pub fn new(marker: Marker) -> Self {
        let piece = |number: u8| *Digest::of("pbft journal pad", &[&marker, &[number]]).as_bytes();
        let pad = (0..=u8::MAX).flat_map(piece).take(SECTOR).collect();
        Self { marker, pad, chains_by_checksum: false }
    }

    /// XORs each sector with the pad. Applying it twice restores the bytes.
    pub fn whiten(&self, bytes: &mut [u8]) {
        for sector in bytes.chunks_mut(SECTOR) {
            sector.iter_mut().zip(&self.pad).for_each(|(byte, pad)| *byte ^= pad);
        }
    }
}

/// The state of the hash chain that links the frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The next frame's counter.
    pub counter: u64,
    /// The last frame's chain value.
    pub digest: Digest,
}

impl Chain {
    fn after(&self, payload: &[u8]) -> Self {
        let digest = Digest::of("pbft journal frame", &[self.digest.as_bytes(), payload]);
        Self { counter: self.counter.saturating_add(1), digest }
    }

    /// `None` unless the payload is large.
    fn after_checksum(&self, payload_length: usize, checksum: u32) -> Option<Self> {
        let parts: [&[u8]; 3] = [self.digest.as_bytes(), &(payload_length as u64).to_le_bytes(), &checksum.to_le_bytes()];
        let next = || Self { counter: self.counter.saturating_add(1), digest: Digest::of("pbft journal large frame", &parts) };
        (payload_length >= LARGE_BYTES).then(next)
    }
}

/// The length in bytes of a frame of these records, without the padding of its last sector.
fn content_length(records: &[impl AsRef<[u8]>]) -> usize {
    records.iter().fold(HEADER, |sum, record| sum.saturating_add(LENGTH_PREFIX).saturating_add(record.as_ref().len()))
}

fn whole_sectors(length: usize) -> usize {
    length.checked_next_multiple_of(SECTOR).unwrap_or(usize::MAX)
}

/// The length in bytes of a frame of these records.
pub fn length(records: &[impl AsRef<[u8]>]) -> usize {
    whole_sectors(content_length(records))
}

/// Encodes a frame and returns it with the new chain state; `None` if the payload's length does not fit into 32 bits.
pub fn encode(key: &FrameKey, chain: &Chain, records: &[impl AsRef<[u8]>]) -> Option<(Vec<u8>, Chain)> {
    let end = content_length(records);
    let payload_length = u32::try_from(end.saturating_sub(HEADER)).ok()?;
    let mut frame = Vec::with_capacity(whole_sectors(end));
    frame.resize(HEADER, 0);
    for record in records {
        let record = record.as_ref();
        frame.extend_from_slice(&u32::try_from(record.len()).ok()?.to_le_bytes());
        frame.extend_from_slice(record);
    }
    frame.resize(whole_sectors(end), 0);
    let (header, rest) = frame.split_at_mut_checked(HEADER)?;
    let (payload, checksum) = (rest.get(..payload_length as usize)?, crc32c::crc32c(rest));
    let next =
        chain.after_checksum(payload.len(), checksum).filter(|_| key.chains_by_checksum).unwrap_or_else(|| chain.after(payload));
    let mut fields = Vec::with_capacity(HEADER);
    fields.extend_from_slice(&key.marker);
    fields.extend_from_slice(&chain.counter.to_le_bytes());
    fields.extend_from_slice(&payload_length.to_le_bytes());
    fields.extend_from_slice(&u32::try_from(records.len()).ok()?.to_le_bytes());
    fields.extend_from_slice(next.digest.as_bytes());
    fields.extend_from_slice(&checksum.to_le_bytes());
    append_checksum(&mut fields);
    header.copy_from_slice(&fields);
    key.whiten(&mut frame);
    Some((frame, next))
}

/// A frame header with a valid checksum and marker.
struct Header {
    counter: u64,
    payload_length: usize,
    records: u32,
    digest: Digest,
    checksum: u32,
}

impl Header {
    fn decode(sector: &[u8], key: &FrameKey) -> Option<Self> {
        let mut bytes = sector.get(..HEADER)?.to_vec();
        key.whiten(&mut bytes);
        let mut fields = FieldReader(strip_checksum(&bytes)?);
        if fields.array()? != key.marker {
            return None;
        }
        let (counter, payload_length) = (fields.u64()?, usize::try_from(fields.u32()?).ok()?);
        Some(Self { counter, payload_length, records: fields.u32()?, digest: fields.digest()?, checksum: fields.u32()? })
    }

    /// The frame's length in bytes.
    fn length(&self) -> usize {
        whole_sectors(HEADER.saturating_add(self.payload_length))
    }
}

/// A frame with valid checksums. [`continues`](Self::continues) checks its position in the hash chain.
pub struct Frame {
    header: Header,
    content: Vec<u8>,
}

impl Frame {
    /// Decodes the frame at the start of `bytes`, if there is a valid one.
    pub fn decode(bytes: &[u8], key: &FrameKey) -> Option<Self> {
        let header = Header::decode(bytes, key)?;
        let mut content = bytes.get(..header.length())?.to_vec();
        key.whiten(&mut content);
        let valid = crc32c::crc32c(content.get(HEADER..)?) == header.checksum;
        valid.then_some(Self { header, content })
    }

    pub fn length(&self) -> usize {
        self.content.len()
    }

    fn payload(&self) -> &[u8] {
        let rest = self.content.get(HEADER..).unwrap_or_default();
        rest.get(..self.header.payload_length).unwrap_or_default()
    }

    /// The chain after this frame, if the frame continues `chain`.
    pub fn continues(&self, chain: &Chain) -> Option<Chain> {
        let by_checksum = chain.after_checksum(self.header.payload_length, self.header.checksum);
        let next = by_checksum.filter(|next| next.digest == self.header.digest).unwrap_or_else(|| chain.after(self.payload()));
        (self.header.counter == chain.counter && self.header.digest == next.digest).then_some(next)
    }

    /// The number of records in the frame.
    pub const fn records(&self) -> u32 {
        self.header.records
    }

    /// Calls `on_record` with each record and its offset in the frame. Returns `None` unless the records fill the payload
    /// exactly.
    pub fn for_each_record(&self, mut on_record: impl FnMut(usize, &[u8])) -> Option<()> {
        let mut fields = FieldReader(self.payload());
        for _ in 0..self.header.records {
            let length = fields.u32()?;
            let at = HEADER.saturating_add(self.header.payload_length).saturating_sub(fields.0.len());
            on_record(at, fields.slice(usize::try_from(length).ok()?)?);
        }
        fields.0.is_empty().then_some(())
    }
}

/// Whether `bytes`, which do not start with a valid frame, are an interrupted write of the frame with this counter: some of its
/// sectors are still zeros, and nothing follows it.
///
/// An acknowledged frame has no sector of zeros, unless corruption produced one: see `Journal::seal`.
pub fn is_torn(bytes: &[u8], key: &FrameKey, counter: u64) -> bool {
    let mut sectors = bytes.chunks(SECTOR);
    let first = sectors.next().unwrap_or_default();
    // A frame is written only after the previous one is durable, so a later header proves that this one was complete.
    if sectors.any(|sector| Header::decode(sector, key).is_some()) {
        return false;
    }
    if is_zero(first) {
        return true;
    }
    let Some(header) = Header::decode(first, key).filter(|header| header.counter == counter) else { return false };
    let Some((frame, rest)) = bytes.split_at_checked(header.length()) else { return false };
    frame.chunks(SECTOR).any(is_zero) && is_zero(rest)
}

/// Whether all bytes are zero. There is no early exit, so that the loop is vectorised: most of a segment may be zeros.
pub fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().fold(0, |all, byte| all | byte) == 0
}
