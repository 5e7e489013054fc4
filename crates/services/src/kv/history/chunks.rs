//! The history as part of a snapshot: its description in the header, and its chunks.

use super::format::Format;
use super::previous::Source;
use super::queue::Queue;
use super::segment::Segment;
use super::slots::{RING_SLOTS, Slots, ring_slot};
use super::state::History;
use super::zones::{Floor, Zones};
use pbft_chunkmap::Chunk;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The description of the history in store versions 2 and 3.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct Extent {
    floor: Floor,
    first_segment: u64,
}

/// The description of the history from store version 4 on.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::kv) struct Catalogue {
    pub slots: u32,
    zones: Zones,
    /// The segments of each queue.
    queues: Vec<Vec<Listed>>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Listed {
    slot: u32,
    format: Format,
}

/// The contents of the slots. It shares each segment with the live history until that changes.
pub(in crate::kv) struct FrozenHistory {
    segments: BTreeMap<u32, Arc<Segment>>,
    values: BTreeMap<u32, Chunk>,
}

impl FrozenHistory {
    /// The chunk in a slot, if it is stored.
    pub fn stored_chunk(&self, slot: u32) -> Option<Chunk> {
        self.values.get(&slot).or_else(|| Some(&self.segments.get(&slot)?.source.as_ref()?.chunk)).cloned()
    }

    /// The chunk in any other slot; empty if the slot is unused.
    pub fn chunk(&self, slot: u32) -> Vec<u8> {
        self.segments.get(&slot).map(|segment| segment.format.encode(&segment.records).bytes).unwrap_or_default()
    }
}

impl History {
    pub fn extent(&self) -> Extent {
        Extent { floor: self.zones.highest_floor(), first_segment: self.slots.first_in_ring().unwrap_or(0) }
    }

    pub fn catalogue(&self) -> Catalogue {
        let list =
            |queue: &Queue| queue.segments.iter().map(|segment| Listed { slot: segment.slot, format: segment.format }).collect();
        Catalogue { slots: self.slot_count(), zones: self.zones.clone(), queues: self.queues.iter().map(list).collect() }
    }

    pub fn freeze(&self) -> FrozenHistory {
        let segments = self.segments().map(|segment| (segment.slot, segment.clone())).collect();
        FrozenHistory { segments, values: self.slots.values.clone() }
    }

    pub const fn slot_count(&self) -> u32 {
        self.slots.count()
    }

    /// The slots that have changed since the last call.
    pub fn changed_slots(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.slots.changed)
    }

    /// Whether slots were added since the last call.
    pub fn take_growth(&mut self) -> bool {
        std::mem::take(&mut self.slots.has_grown)
    }

    /// Rebuilds a history from the chunks of its slots. If `keeps_chunks`, the large values of full segments stay in them.
    pub fn restore(
        extent: Extent,
        catalogue: Option<Catalogue>,
        chunks: &[Chunk],
        keeps_chunks: bool,
        is_programs: bool,
    ) -> Result<Self, String> {
        let mut history = Self { is_programs, ..Self::default() };
        let read = match catalogue {
            Some(catalogue) => history.read_pool(catalogue, chunks),
            None => history.read_ring(extent, chunks),
        };
        for queue in &mut history.queues {
            history.size = history.size.plus(queue.size);
            let sealed = if keeps_chunks { queue.segments.len().saturating_sub(1) } else { 0 };
            queue.segments.iter_mut().skip(sealed).map(Arc::make_mut).for_each(Segment::unseal);
        }
        if let Some(error) = history.failure() {
            return Err(error.to_string());
        }
        read.ok_or("a history segment is malformed")?;
        history.index = history.build_index();
        history.slots.changed.clear();
        Ok(history)
    }

    fn read_ring(&mut self, Extent { floor, first_segment }: Extent, chunks: &[Chunk]) -> Option<()> {
        self.zones = Zones::single(floor);
        self.slots = Slots::ring(first_segment);
        for number in first_segment..first_segment.saturating_add(RING_SLOTS.into()) {
            if self.read_segment(0, Listed { slot: ring_slot(number), format: Format::Interleaved }, chunks)? == 0 {
                break;
            }
            self.slots.take();
        }
        Some(())
    }

    fn read_pool(&mut self, Catalogue { slots, zones, queues }: Catalogue, chunks: &[Chunk]) -> Option<()> {
        self.zones = zones;
        self.queues = (0..queues.len()).map(Queue::new).collect();
        for (number, segments) in queues.into_iter().enumerate() {
            for listed in segments {
                self.read_segment(number, listed, chunks).filter(|records| *records > 0)?;
            }
        }
        self.allow_zones(slots);
        self.zones.iter().all(|zone| zone.queue < self.queues.len()).then_some(())
    }

    /// Adds a segment to a queue, unless it is empty. Returns the number of its records, or `None` if it is malformed.
    fn read_segment(&mut self, queue: usize, Listed { slot, format }: Listed, chunks: &[Chunk]) -> Option<usize> {
        let queue = self.queues.get_mut(queue)?;
        let source = Source { chunk: chunks.get(slot as usize)?.clone(), failure: self.failure.clone() };
        let mut records = format.decode(&source, chunks)?;
        let mut last = queue.newest().map(|newest| newest.at);
        for record in &mut records {
            if let Some(last) = last.filter(|last| format == Format::Interleaved && last.revision == record.at.revision) {
                record.at.index = last.index.saturating_add(1);
            }
            last = Some(record.at);
            if let Some(own) = record.own_slot() {
                self.slots.values.insert(own, chunks.get(own as usize)?.clone());
            }
        }
        let count = records.len();
        if count > 0 {
            records.shrink_to_fit();
            queue.add_segment(slot, format, records.into());
            queue.open_segment()?.source = Some(source);
        }
        Some(count)
    }
}
