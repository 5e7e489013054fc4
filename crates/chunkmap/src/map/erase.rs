//! Removes replaced values from the log on request. The cleaner may never reach a segment that has little garbage.

use super::ChunkMap;
use crate::Error;
use crate::log::{Position, Record};

/// The steps of compaction after the tail was ended early. Its run may be tiny, and then no write has paid for merging it.
const COMPACTION_STEPS: usize = 4;

/// The work of one call of [`ChunkMap::erase_garbage`]. It is the same at every replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Erasure {
    /// The slot from which to continue.
    pub next_slot: u32,
    /// The size of the segment that was read.
    pub read_bytes: usize,
    /// The number of keys that were looked up.
    pub lookups: usize,
    /// About the number of bytes that were written.
    pub written_bytes: usize,
}

impl ChunkMap {
    /// Examines the first segment with garbage from `first_slot` on, and frees it if it holds a replaced value of a selected key.
    /// Returns `None` if there is no such segment.
    ///
    /// Garbage never moves. One pass from slot 0 therefore erases all selected values that were replaced before it began, whatever is
    /// written between the calls.
    pub fn erase_garbage(&mut self, first_slot: u32, is_selected: impl Fn(&[u8]) -> bool) -> Result<Option<Erasure>, Error> {
        self.change(|map| map.log.first_with_garbage(first_slot).map(|slot| map.erase_in(slot, is_selected)).transpose())
    }

    fn erase_in(&mut self, slot: u32, is_selected: impl Fn(&[u8]) -> bool) -> Result<Erasure, Error> {
        let bytes = self.log.contents(slot)?;
        let mut erasure = Erasure { next_slot: slot.saturating_add(1), read_bytes: bytes.len(), ..Erasure::default() };
        let records = records_with_values(&bytes, slot)?;
        let mut has_selected_garbage = false;
        for (position, record) in records.iter().filter(|(_, record)| is_selected(record.key)) {
            erasure.lookups = erasure.lookups.saturating_add(1);
            if self.current_record(record.key)?.is_none_or(|current| current.position != *position) {
                has_selected_garbage = true;
                break;
            }
        }
        if !has_selected_garbage {
            return Ok(erasure);
        }

        let mut live = Vec::new();
        for (position, record) in &records {
            let current = self.current_record(record.key)?.filter(|current| current.position == *position);
            live.extend(current.map(|current| (*record, current)));
        }
        erasure.lookups = erasure.lookups.saturating_add(records.len());
        // Only a segment behind the tail can be freed.
        if self.log.is_in_tail(slot) {
            erasure.written_bytes = self.index.tail_weight().saturating_add(self.sizes.segment_bytes);
            self.end_tail();
            for _ in 0..COMPACTION_STEPS {
                self.index.compact(&self.sizes, &*self.store)?;
            }
        }
        for (record, current) in live {
            erasure.written_bytes = erasure.written_bytes.saturating_add(record.size());
            self.append(record, Some(current))?;
        }
        Ok(erasure)
    }
}

fn records_with_values(segment: &[u8], slot: u32) -> Result<Vec<(Position, Record<'_>)>, Error> {
    let mut records = Vec::new();
    let mut offset = 0;
    while offset < segment.len() {
        let record = Record::decode(segment, offset)?;
        if record.value.is_some() {
            records.push((Position { slot, offset }, record));
        }
        offset = offset.saturating_add(record.size());
    }
    Ok(records)
}
