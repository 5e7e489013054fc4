//! Checks the history's sizes, positions, slots and index against its records.

use super::queue::Queue;
use super::record::{Record, Size};
use super::state::History;
use pbft_invariant::{Checked, ensure, ensure_equal};
use std::collections::BTreeSet;

impl History {
    pub fn check_invariants(&self, current: u64) -> Checked {
        self.queues.iter().try_for_each(check_queue)?;
        ensure_equal("the size of the history", self.size, sum(self.queues.iter().map(|queue| queue.size)))?;
        for zone in self.zones.iter() {
            let mut records = self.queues.get(zone.queue).into_iter().flat_map(Queue::iter);
            let kept = zone.floor.oldest_event..=current;
            let belongs = |record: &Record| kept.contains(&record.at.revision) && self.zones.queue_of(&record.key) == zone.queue;
            ensure(records.all(|(record, _)| belongs(record)), "a zone's queue has only its own records, above its floor")?;
        }

        let records = || self.queues.iter().flat_map(Queue::iter);
        let mut slots: Vec<u32> = records().filter_map(|(record, _)| record.own_slot()).collect();
        ensure_equal("the slots of values", BTreeSet::from_iter(self.slots.values.keys()), slots.iter().collect())?;
        slots.extend(self.segments().map(|segment| segment.slot));
        ensure_equal("the used slots", self.slots.used(), slots.len() as u64)?;
        ensure(BTreeSet::from_iter(&slots).len() == slots.len(), "no two chunks of the history share a slot")?;
        ensure(self.index == self.build_index(), "the history's index lists exactly its records")
    }
}

fn check_queue(queue: &Queue) -> Checked {
    ensure(queue.segments.iter().is_sorted_by(|one, next| one.end() == next.first), "a queue's positions have no gap")?;
    for segment in &queue.segments {
        ensure(!segment.records.is_empty(), "each segment of the history has records")?;
        ensure_equal("the size of a history segment", segment.size, sum(segment.records.iter().map(Record::size)))?;
    }
    ensure_equal("the size of a queue", queue.size, sum(queue.segments.iter().map(|segment| segment.size)))?;
    ensure(queue.iter().is_sorted_by(|(one, _), (next, _)| one.at < next.at), "a queue is in the order of its changes")
}

fn sum(sizes: impl Iterator<Item = Size>) -> Size {
    sizes.fold(Size::default(), Size::plus)
}
