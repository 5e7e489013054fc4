//! Erases replaced values from the history, one segment at a time (R39). Each record stays, with its revisions, author and time.
//!
//! Dropping the records would hide who changed a key, and would discard the history of a whole zone.

use super::previous::Previous;
use super::record::Record;
use super::segment::Segment;
use super::state::History;
use crate::kv::access::AccountId;
use crate::kv::command::Stage;
use crate::kv::work::{Task, Work};
use crate::kv::{Cursor, Denial, Purge, SEALING_OVERHEAD, StoreError};
use pbft_chunkmap::ChunkStore;
use std::sync::Arc;

/// The part of a purge that stays the same for all segments.
pub(in crate::kv) struct HistoryPurge<'a> {
    pub purge: &'a Purge,
    /// The last revision whose replaced values are erased.
    pub through: u64,
    pub account: AccountId,
    /// If this is false, the purge fails at the first value that it would erase.
    pub may_erase: bool,
    pub store: &'a dyn ChunkStore,
    pub work: &'a Work,
}

/// The numbers of a queue, and of a segment in it.
#[derive(Clone, Copy)]
struct Place {
    queue: usize,
    segment: usize,
}

impl History {
    /// Purges the first segment that has records from `from` on, in this queue or a later one. Returns the number of erased values and
    /// the next stage.
    pub fn purge_segment(&mut self, job: &HistoryPurge<'_>, queue: u32, from: Cursor) -> Result<(u64, Stage), StoreError> {
        let Some((place, segment, last)) = self.segment_from(queue as usize, from, job.through) else {
            return Ok((0, Stage::Map { slot: 0 }));
        };
        job.work.afford(Task::List(segment.records.len()));
        let erased: Vec<(usize, &Record)> = segment.records.iter().enumerate().filter(|(_, record)| job.erases(record)).collect();
        let newest = erased.last().map(|(_, record)| record.at.revision);
        let erased: Vec<usize> = erased.into_iter().map(|(index, _)| index).collect();
        if let Some(newest) = newest {
            if !job.may_erase {
                return Err(Denial::Guarded.into());
            }
            job.work.afford(Task::Rewrite(segment.size.copied() as usize));
            // Values that are spared stay readable, if they were replaced after the last erased one.
            let floor = if job.purge.spared.is_some() { newest } else { job.through };
            self.purged.raise(&(&job.purge.keys).into(), floor, job.account, &self.zones)?;
            self.erase_values(place, &erased, job.store);
        }
        let from = Cursor { index: last.index.saturating_add(1), ..last };
        Ok((erased.len() as u64, Stage::History { queue: u32::try_from(place.queue).unwrap_or(u32::MAX), from }))
    }

    /// The next segment that begins by the revision `through`, with the position of its last change.
    fn segment_from(&self, first_queue: usize, from: Cursor, through: u64) -> Option<(Place, &Segment, Cursor)> {
        self.queues.iter().enumerate().skip(first_queue).find_map(|(number, queue)| {
            let is_done =
                |segment: &Arc<Segment>| number == first_queue && segment.records.back().is_some_and(|last| last.at < from);
            let place = Place { queue: number, segment: queue.segments.partition_point(is_done) };
            let segment = queue.segments.get(place.segment)?;
            segment.records.front().filter(|first| first.at.revision <= through)?;
            Some((place, &**segment, segment.records.back()?.at))
        })
    }

    /// Empties the replaced values of some of a segment's records.
    fn erase_values(&mut self, place: Place, records: &[usize], store: &dyn ChunkStore) {
        let Some(queue) = self.queues.get_mut(place.queue) else { return };
        let is_open = place.segment.saturating_add(1) == queue.segments.len();
        let Some(segment) = queue.segments.get_mut(place.segment).map(Arc::make_mut) else { return };
        segment.unseal();
        for index in records {
            let Some(record) = segment.records.get_mut(*index) else { continue };
            if let Some(slot) = record.own_slot() {
                self.slots.release(slot);
            }
            let mut freed = record.size();
            let emptied = record.previous.take().map(|previous| previous.as_entry().load_metadata().with_value(&[]));
            record.previous = emptied.map(Previous::InMemory);
            freed.deduct(record.size());
            segment.size.deduct(freed);
            queue.size.deduct(freed);
            self.size.deduct(freed);
        }
        self.slots.changed.insert(segment.slot);
        if !is_open {
            segment.seal(store, &self.failure);
        }
    }
}

impl HistoryPurge<'_> {
    fn erases(&self, record: &Record) -> bool {
        let is_selected = record.at.revision <= self.through && self.purge.keys.contains(&record.key);
        let Some(previous) = record.previous.as_ref().filter(|_| is_selected) else { return false };
        self.work.afford(Task::Load(SEALING_OVERHEAD));
        self.purge.erases(&previous.value_start(SEALING_OVERHEAD))
    }
}
