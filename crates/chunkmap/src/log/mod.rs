//! The log, which holds every write as a record. The record is *live* until a later write replaces it, unless the index alone
//! [holds the entry](crate::Sizes::for_values_in_metadata).
//!
//! The *tail* is the newest segments, whose keys are not yet in the index's tables. Its last segment, the *head*, takes new records.
//! A segment behind the tail is freed once it has no live record. To get there, the cleaner copies live records to the head.

mod record;
mod segment;

pub(crate) use record::{Extent, NO_VALUE, Position, Record};
pub(crate) use segment::Segment;

use crate::chunk::{Chunk, ChunkStore, computed};
use crate::encoding::{Reader, put_length, put_string};
use crate::slots::{Pages, Slots};
use crate::{Error, Sizes};
use bytes::Bytes;
use pbft_invariant::{Checked, ensure_equal};
use std::collections::BTreeMap;
use std::sync::Arc;

const NO_SEGMENT: Error = Error::Malformed("a position names a segment that does not exist");

/// The log's part of the map's header.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogHeader {
    /// The slots of the tail, oldest first.
    tail: Vec<u32>,
    /// The records of the head. It is empty if all segments are sealed.
    head: Arc<Vec<u8>>,
    /// The next record that the cleaner examines, if it has begun a segment.
    cleaner: Option<Position>,
}

impl LogHeader {
    pub fn encode(&self, output: &mut Vec<u8>) {
        // Slot 0 is a catalogue, so it can stand for no segment.
        let Position { slot, offset } = self.cleaner.unwrap_or(Position { slot: 0, offset: 0 });
        output.extend_from_slice(&slot.to_le_bytes());
        put_length(output, offset);
        put_length(output, self.tail.len());
        output.extend(self.tail.iter().flat_map(|slot| slot.to_le_bytes()));
        put_string(output, &self.head);
    }

    pub fn decode(fields: &mut Reader<'_>) -> Result<Self, Error> {
        let cleaner = Some(Position { slot: fields.u32()?, offset: fields.length()? }).filter(|position| position.slot != 0);
        let tail = (0..fields.length()?).map(|_| fields.u32()).collect::<Result<_, _>>()?;
        Ok(Self { tail, head: Arc::new(fields.string()?.to_vec()), cleaner })
    }

    fn head_slot(&self) -> Option<u32> {
        self.tail.last().copied().filter(|_| !self.head.is_empty())
    }
}

#[derive(Debug)]
pub(crate) struct Log {
    header: LogHeader,
    segments: Slots<Segment>,
    /// The sums over all segments.
    size: u64,
    live: u64,
    /// The contents of the segment that is being cleaned, once they were read.
    being_cleaned: Option<Bytes>,
}

impl Log {
    pub fn new(header: LogHeader, segments: Slots<Segment>) -> Self {
        let sum = |field: fn(&Segment) -> usize| segments.pages().iter().map(|(_, segment)| field(segment) as u64).sum();
        Self { size: sum(|segment| segment.size), live: sum(|segment| segment.live), header, segments, being_cleaned: None }
    }

    pub const fn header(&self) -> &LogHeader {
        &self.header
    }

    pub const fn segments(&self) -> &Pages<Segment> {
        self.segments.pages()
    }

    pub fn take_changed(&mut self) -> impl Iterator<Item = u32> + use<> {
        self.segments.take_changed().into_iter()
    }

    pub const fn size(&self) -> u64 {
        self.size
    }

    pub fn head_bytes(&self) -> usize {
        self.header.head.len()
    }

    /// Appends a record to the head, which is sealed at about `segment_bytes`. A record that is not live is garbage from the start.
    pub fn append(&mut self, record: Record<'_>, is_live: bool, segment_bytes: usize) -> Position {
        let slot = self.header.head_slot().unwrap_or_else(|| {
            let slot = self.segments.insert(Segment { chunk: computed(Vec::new()), size: 0, live: 0 });
            self.header.tail.push(slot);
            slot
        });
        let position = Position { slot, offset: self.head_bytes() };
        let head = Arc::make_mut(&mut self.header.head);
        // Growing in steps would copy the records again and again.
        if head.capacity().saturating_sub(head.len()) < record.size() {
            head.reserve_exact(segment_bytes.saturating_sub(head.len()).saturating_add(record.size()));
        }
        record.encode(head);
        let (size, live) = (record.size(), if is_live { record.size() } else { 0 });
        if let Some(segment) = self.segments.description_mut(slot) {
            (segment.size, segment.live) = (segment.size.saturating_add(size), segment.live.saturating_add(live));
        }
        (self.size, self.live) = (self.size.saturating_add(size as u64), self.live.saturating_add(live as u64));
        position
    }

    /// Turns the head into a stored chunk.
    pub fn seal(&mut self, sizes: &Sizes, store: &dyn ChunkStore) {
        if let Some(segment) = self.header.head_slot().and_then(|slot| self.segments.item_mut(slot)) {
            let records = Arc::unwrap_or_clone(std::mem::take(&mut self.header.head));
            segment.chunk = store.store(records.into_boxed_slice().into());
            let padding = sizes.min_segment_bytes.saturating_sub(segment.size);
            segment.size = segment.size.saturating_add(padding);
            self.size = self.size.saturating_add(padding as u64);
        }
    }

    /// Ends the tail, after it was sealed and its keys were written to tables.
    pub fn end_tail(&mut self) {
        std::mem::take(&mut self.header.tail).into_iter().for_each(|slot| self.free_if_dead(slot));
    }

    pub fn check_invariants(&self, live: &[Extent]) -> Checked {
        let mut by_slot: BTreeMap<u32, usize> = BTreeMap::new();
        for record in live {
            let bytes = by_slot.entry(record.position.slot).or_default();
            *bytes = bytes.saturating_add(record.record_bytes);
        }
        ensure_equal("the live bytes of the log", self.live, by_slot.values().sum::<usize>() as u64)?;
        ensure_equal("the size of the log", self.size, self.segments().iter().map(|(_, segment)| segment.size as u64).sum())?;
        let used = self.segments().iter().filter(|(_, segment)| segment.live > 0);
        ensure_equal("the live bytes of the segments", used.map(|(slot, segment)| (slot, segment.live)).collect(), by_slot)
    }

    /// Counts a record as garbage. The counts saturate, because they come from chunks that may be malformed.
    pub fn release(&mut self, record: Extent) -> Result<(), Error> {
        let segment = self.segments.description_mut(record.position.slot).ok_or(NO_SEGMENT)?;
        segment.live = segment.live.saturating_sub(record.record_bytes);
        self.live = self.live.saturating_sub(record.record_bytes as u64);
        self.free_if_dead(record.position.slot);
        Ok(())
    }

    fn free_if_dead(&mut self, slot: u32) {
        let dead = self.segments().get(slot).filter(|segment| segment.live == 0 && !self.header.tail.contains(&slot));
        let Some(size) = dead.map(|segment| segment.size) else { return };
        self.size = self.size.saturating_sub(size as u64);
        self.segments.remove(slot);
        if self.header.cleaner.take_if(|position| position.slot == slot).is_some() {
            self.being_cleaned = None;
        }
    }

    pub fn value(&self, record: Extent) -> Result<Bytes, Error> {
        let range = record.value_range();
        // The record of an empty value may be gone.
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        if self.header.head_slot() != Some(record.position.slot) {
            return self.chunk(record.position.slot)?.read(range);
        }
        self.header.head.get(range).map(Bytes::copy_from_slice).ok_or(Error::Malformed("a value lies outside the head"))
    }

    pub fn prefetch(&self, record: Extent) {
        if let Ok(chunk) = self.chunk(record.position.slot) {
            chunk.prefetch(record.value_range());
        }
    }

    /// The chunk of a sealed segment that has only this record.
    pub fn own_chunk(&self, record: Extent) -> Option<&Chunk> {
        let segment = self.segments().get(record.position.slot)?;
        let is_sealed = self.header.head_slot() != Some(record.position.slot);
        (is_sealed && segment.size == record.record_bytes).then_some(&segment.chunk)
    }

    fn chunk(&self, slot: u32) -> Result<&Chunk, Error> {
        self.segments().get(slot).map(|segment| &segment.chunk).ok_or(NO_SEGMENT)
    }

    /// Reads all records of a segment.
    pub fn contents(&self, slot: u32) -> Result<Bytes, Error> {
        if self.header.head_slot() == Some(slot) {
            Ok(Bytes::copy_from_slice(&self.header.head))
        } else {
            self.chunk(slot)?.read_all()
        }
    }

    pub fn is_in_tail(&self, slot: u32) -> bool {
        self.header.tail.contains(&slot)
    }

    /// The first segment from `first_slot` on that may hold a replaced record.
    pub fn first_with_garbage(&self, first_slot: u32) -> Option<u32> {
        let has_garbage = |slot: &u32| self.segments().get(*slot).is_some_and(|segment| segment.live < segment.size);
        (first_slot..self.segments().slot_count()).find(has_garbage)
    }

    /// Reads the records of the tail, oldest first.
    pub fn replay_tail(&self, mut visit: impl FnMut(Record<'_>, Position)) -> Result<(), Error> {
        for &slot in &self.header.tail {
            let records = self.contents(slot)?;
            let mut offset = 0;
            while offset < records.len() {
                let record = Record::decode(&records, offset)?;
                visit(record, Position { slot, offset });
                offset = offset.saturating_add(record.size());
            }
        }
        Ok(())
    }

    /// Whether the garbage exceeds half of the live bytes by more than `slack`.
    pub const fn has_excess_garbage(&self, slack: u64) -> bool {
        self.size.saturating_sub(self.live) > (self.live / 2).saturating_add(slack)
    }

    /// Advances the cleaner by one record. Returns the record's position and the contents of its segment.
    pub fn next_to_clean(&mut self) -> Result<Option<(Position, Bytes)>, Error> {
        let Some(position) = self.header.cleaner.or_else(|| self.emptiest().map(|slot| Position { slot, offset: 0 })) else {
            return Ok(None);
        };
        let records = self.being_cleaned.take().map_or_else(|| self.chunk(position.slot)?.read_all(), Ok)?;
        let offset = position.offset.saturating_add(Record::decode(&records, position.offset)?.size());
        self.header.cleaner = Some(Position { offset, ..position });
        Ok(Some((position, self.being_cleaned.insert(records).clone())))
    }

    /// The segment behind the tail with the smallest share of live bytes.
    fn emptiest(&self) -> Option<u32> {
        let candidates = self.segments().iter().filter(|(slot, _)| !self.header.tail.contains(slot));
        let share = |segment: &Segment| ((segment.live as u64) << 32).checked_div(segment.size as u64);
        candidates.min_by_key(|(_, segment)| share(segment)).map(|(slot, _)| slot)
    }
}
