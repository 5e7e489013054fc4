//! A run of consecutive history records, which is one chunk of the state.

use super::format::{Encoded, Format};
use super::previous::{Failure, MIN_STORED_VALUE_BYTES, Previous, Source};
use super::record::{Record, Size};
use pbft_chunkmap::ChunkStore;
use std::collections::VecDeque;

#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub slot: u32,
    pub format: Format,
    /// The position of the first record. It is not part of the state.
    pub first: u64,
    pub records: VecDeque<Record>,
    pub size: Size,
    /// The stored chunk, from the time at which the segment is full until its records change. Only then do records refer to it.
    pub source: Option<Source>,
}

impl Segment {
    /// The position after the last record.
    pub fn end(&self) -> u64 {
        self.first.saturating_add(self.records.len() as u64)
    }

    /// Stores the segment's chunk, and frees the memory of its large values and its spare capacity.
    pub fn seal(&mut self, store: &dyn ChunkStore, failure: &Failure) {
        let Encoded { bytes, value_starts } = self.format.encode(&self.records);
        let source = Source { chunk: store.store(bytes.into_boxed_slice().into()), failure: failure.clone() };
        for (record, start) in self.records.iter_mut().zip(value_starts) {
            if let Some(Previous::InMemory(entry)) = &record.previous
                && entry.value().len() >= MIN_STORED_VALUE_BYTES
            {
                let value = start..start.saturating_add(entry.value().len());
                record.previous = Some(Previous::in_segment(entry.key(), entry.encoded_metadata(), value, &source));
            }
        }
        self.records.shrink_to_fit();
        self.source = Some(source);
    }

    /// Reads the values back into memory, because the segment is changing and its chunk is out of date.
    pub fn unseal(&mut self) {
        let Some(source) = self.source.take() else { return };
        let mut chunk = None;
        for previous in self.records.iter_mut().filter_map(|record| record.previous.as_mut()) {
            if let Previous::InChunk(entry) = previous
                && entry.own_slot.is_none()
            {
                *previous = Previous::InMemory(entry.load_from(chunk.get_or_insert_with(|| source.read_all())));
            }
        }
    }
}
