//! The records of one zone, oldest first.

use super::format::Format;
use super::record::{Record, Size};
use super::segment::Segment;
use super::slots::Slots;
use crate::kv::Cursor;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// A record's *position* has the number of its queue above these bits. Positions are not part of the state.
const POSITION_BITS: u32 = 48;

/// The number of the queue that has a position.
pub(super) const fn queue_at(position: u64) -> usize {
    (position >> POSITION_BITS) as usize
}

/// A snapshot shares each segment until it changes. No segment is empty.
#[derive(Debug)]
pub(super) struct Queue {
    pub segments: VecDeque<Arc<Segment>>,
    pub size: Size,
    /// The position after the last record.
    pub end: u64,
}

impl Queue {
    pub fn new(number: usize) -> Self {
        let end = (number as u64) << POSITION_BITS;
        Self { segments: VecDeque::new(), size: Size::default(), end }
    }

    pub fn oldest(&self) -> Option<&Record> {
        self.segments.front()?.records.front()
    }

    pub fn newest(&self) -> Option<&Record> {
        self.segments.back()?.records.back()
    }

    pub fn open_segment(&mut self) -> Option<&mut Segment> {
        self.segments.back_mut().map(Arc::make_mut)
    }

    pub fn record(&self, position: u64) -> Option<&Record> {
        let segment = self.segments.get(self.segments.partition_point(|segment| segment.end() <= position))?;
        segment.records.get(usize::try_from(position.checked_sub(segment.first)?).ok()?)
    }

    /// All records, with their positions.
    pub fn iter(&self) -> impl Iterator<Item = (&Record, u64)> {
        self.segments.iter().flat_map(|segment| segment.records.iter().zip(segment.first..))
    }

    pub fn records_from(&self, cursor: Cursor) -> impl Iterator<Item = &Record> {
        (self.position_of(cursor)..self.end).map_while(|position| self.record(position))
    }

    /// The positions of the records below `revision`.
    pub fn positions_below(&self, revision: u64) -> Range<u64> {
        self.segments.front().map_or(self.end, |segment| segment.first)..self.position_of(Cursor { revision, index: 0 })
    }

    /// The position of the first record at or after `cursor`, or the end.
    fn position_of(&self, cursor: Cursor) -> u64 {
        let is_below = |record: &Record| record.at < cursor;
        let index = self.segments.partition_point(|segment| segment.records.back().is_some_and(is_below));
        let position = |segment: &Arc<Segment>| segment.first.saturating_add(segment.records.partition_point(is_below) as u64);
        self.segments.get(index).map_or(self.end, position)
    }

    /// Adds a segment with at least one record.
    pub fn add_segment(&mut self, slot: u32, format: Format, records: VecDeque<Record>) {
        let size = records.iter().map(Record::size).fold(Size::default(), Size::plus);
        let segment = Segment { slot, format, first: self.end, records, size, source: None };
        self.size = self.size.plus(size);
        self.end = segment.end();
        self.segments.push_back(Arc::new(segment));
    }

    /// Adds a record to the open segment.
    pub fn append(&mut self, record: Record, slots: &mut Slots) {
        let size = record.size();
        let Some(segment) = self.open_segment() else { return };
        slots.changed.insert(segment.slot);
        segment.size = segment.size.plus(size);
        segment.records.push_back(record);
        self.end = segment.end();
        self.size = self.size.plus(size);
    }

    /// Takes the oldest record, if it is below `revision`.
    pub fn pop_below(&mut self, revision: u64, slots: &mut Slots) -> Option<Record> {
        self.oldest().filter(|oldest| oldest.at.revision < revision)?;
        let segment = Arc::make_mut(self.segments.front_mut()?);
        // A segment that is dropped whole need not be read.
        if segment.records.back().is_some_and(|last| last.at.revision >= revision) {
            segment.unseal();
            slots.changed.insert(segment.slot);
        }
        let record = segment.records.pop_front()?;
        let size = record.size();
        segment.first = segment.first.saturating_add(1);
        segment.size.deduct(size);
        self.size.deduct(size);
        if let Some(slot) = record.own_slot() {
            slots.release(slot);
        }
        if segment.records.is_empty() {
            slots.release(segment.slot);
            self.segments.pop_front();
        }
        Some(record)
    }

    /// Drops the entries that the changes of `revision` replaced, if it is the oldest. Returns the freed space.
    pub fn drop_entries(&mut self, revision: u64, slots: &mut Slots) -> Size {
        let mut freed = self.size;
        let is_affected = |segment: &&mut Arc<Segment>| segment.records.front().is_some_and(|first| first.at.revision == revision);
        let has_entries = |segment: &&mut Arc<Segment>| segment.records.iter().any(|record| record.previous.is_some());
        for segment in self.segments.iter_mut().take_while(is_affected).filter(has_entries).map(Arc::make_mut) {
            for record in segment.records.iter_mut().take_while(|record| record.at.revision == revision) {
                if let Some(slot) = record.own_slot() {
                    slots.release(slot);
                }
                let mut size = record.size();
                record.previous = None;
                size.deduct(record.size());
                segment.size.deduct(size);
                self.size.deduct(size);
            }
            segment.unseal();
            slots.changed.insert(segment.slot);
        }
        freed.deduct(self.size);
        freed
    }
}
