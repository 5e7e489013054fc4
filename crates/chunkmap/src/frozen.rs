//! The layout of a map's state as a list of chunks.
//!
//! Chunk 0 is the header. The slots of the log and of the index then alternate, so that either can grow without renumbering the other.

use crate::Error;
use crate::chunk::{Chunk, computed};
use crate::encoding::Reader;
use crate::index::Table;
use crate::log::{LogHeader, Segment};
use crate::slots::{PAGE_SLOTS, Pages, Slots};

/// The index of the header's chunk.
pub(crate) const HEADER_CHUNK: u32 = 0;
/// A page of the log's slots and one of the index's.
const CHUNKS_PER_PAGE: usize = 2 * PAGE_SLOTS as usize;

pub(crate) const fn segment_chunk(slot: u32) -> u32 {
    slot.saturating_mul(2).saturating_add(1)
}

pub(crate) const fn table_chunk(slot: u32) -> u32 {
    slot.saturating_mul(2).saturating_add(2)
}

/// The contents of chunk 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct Header {
    pub keys: u64,
    pub log: LogHeader,
}

/// The state of a map at one moment. It shares its chunks with the map, and keeps them readable.
#[derive(Clone, Debug)]
pub struct FrozenMap {
    pub(crate) header: Header,
    pub(crate) segments: Pages<Segment>,
    pub(crate) tables: Pages<Table>,
}

impl FrozenMap {
    /// The number of chunks. It never falls as the map changes, but a chunk that is no longer needed becomes empty.
    pub fn chunk_count(&self) -> u32 {
        segment_chunk(self.segments.slot_count().max(self.tables.slot_count()))
    }

    /// A chunk by its index. It is empty for an index beyond the last.
    pub fn chunk(&self, index: u32) -> Chunk {
        match index.checked_sub(1) {
            Some(place) if place % 2 == 0 => self.segments.chunk(place / 2),
            Some(place) => self.tables.chunk(place / 2),
            None => {
                let mut bytes = self.header.keys.to_le_bytes().to_vec();
                self.header.log.encode(&mut bytes);
                computed(bytes)
            }
        }
    }

    /// All chunks in order.
    pub fn chunks(&self) -> impl Iterator<Item = Chunk> {
        (0..self.chunk_count()).map(|index| self.chunk(index))
    }
}

/// Reads the header and the catalogues of a map's chunks.
pub(crate) fn open(chunks: &[Chunk]) -> Result<(Header, Slots<Segment>, Slots<Table>), Error> {
    let parts = chunks.split_first().filter(|(_, slots)| slots.len().is_multiple_of(CHUNKS_PER_PAGE));
    let (header, slots) = parts.ok_or(Error::Malformed("the number of chunks is impossible"))?;
    let header = header.read_all()?;
    let mut fields = Reader(&header);
    let header = Header { keys: fields.u64()?, log: LogHeader::decode(&mut fields)? };
    let every_other = |first: usize| slots.iter().skip(first).step_by(2).collect::<Vec<_>>();
    Ok((header, Slots::open(&every_other(0))?, Slots::open(&every_other(1))?))
}
