//! The ways in which the history loses records: by a compaction, and by exceeding its budget (R35).

use super::budget::Budget;
use super::queue::Queue;
use super::record::Size;
use super::slots::RING_SLOTS;
use super::state::History;
use super::zones::Floor;
use crate::kv::Cursor;
use crate::kv::access::AccountId;
use itertools::Itertools;
use std::cmp::Reverse;
use std::sync::Arc;

/// Records are dropped in bulk if there are more of them than keys in the index divided by this.
const BULK_DIVISOR: u64 = 8;

impl History {
    /// Makes `revision` the oldest readable one. Its events stay, without the entries that they replaced.
    pub fn compact(&mut self, revision: u64) {
        for queue in 0..self.queues.len() {
            self.drop_below(queue, revision);
            self.drop_entries(queue, revision);
        }
        self.zones.raise_all(Floor::at(revision));
    }

    /// Makes `revision` the oldest readable one, and discards its events too.
    pub fn discard_through(&mut self, revision: u64) {
        for queue in 0..self.queues.len() {
            self.drop_below(queue, revision.saturating_add(1));
        }
        self.zones.raise_all(Floor::after(revision));
        self.forget_dropped_keys();
    }

    /// Compacts the zones that the `current` revision has changed, because its records lack entries that they replaced.
    pub fn compact_changed(&mut self, current: u64) {
        for number in 0..self.queues.len() {
            if self.queues.get(number).and_then(Queue::newest).is_some_and(|newest| newest.at.revision == current) {
                self.evict_below(number, current);
                self.drop_entries(number, current);
            }
        }
    }

    /// Ends the history of a key's zone, because an account's change of the key gets no record.
    pub fn omit(&mut self, key: &Arc<[u8]>, at: Cursor, account: AccountId) {
        let revision = at.revision;
        self.dropped.insert(at, key);
        self.drop_below(self.zones.queue_of(key), revision);
        self.zones.raise(key, Floor::after(revision));
        self.discards.blame(account, 1);
    }

    /// Discards the oldest revisions of the largest queues until the history fits. The `current` one first gives up only the entries
    /// that it replaced, so that a large deletion does not end the watches of all other keys.
    pub fn shrink(&mut self, budget: Budget, current: u64) {
        while let Some(number) = self.overfull_queue(budget) {
            let Some(queue) = self.queues.get(number) else { return };
            let Some(oldest) = queue.oldest() else { return };
            if oldest.at.revision == current && self.zones.floor_of_key(&oldest.key).compacted < current {
                self.drop_entries(number, current);
                continue;
            }
            let last = if self.has_zones() { end_of_oldest_chunk(queue) } else { last_excess_revision(queue, budget) };
            let last = last.min(current.saturating_sub(1)).max(oldest.at.revision);
            self.evict_below(number, last.saturating_add(1));
        }
    }

    /// The first queue that uses most of an exceeded budget.
    fn overfull_queue(&self, budget: Budget) -> Option<usize> {
        let used: fn(Size) -> u64 = match budget.values {
            None if !fits_ring(self.size.total, self.slots.used(), budget) => return Some(0),
            Some(values) if self.size.values > values => |size| size.values,
            Some(_) if self.size.records() > budget.records => Size::records,
            _ => return None,
        };
        self.queues.iter().position_min_by_key(|queue| Reverse(used(queue.size)))
    }

    /// Drops records that nobody has asked to compact, and notes the recent ones among them.
    fn evict_below(&mut self, number: usize, revision: u64) {
        let Some(queue) = self.queues.get(number) else { return };
        let first_recent = queue.positions_below(self.discards.oldest_recent_revision()).end;
        self.discards.blame(self.discards.main_writer(), queue.positions_below(revision).end.saturating_sub(first_recent));
        self.drop_below(number, revision);
    }

    fn drop_below(&mut self, number: usize, revision: u64) {
        let Some(queue) = self.queues.get_mut(number) else { return };
        let positions = queue.positions_below(revision);
        // One pass over the index compares no keys, so it is quicker than a search for each of many records.
        let is_bulk = positions.end.saturating_sub(positions.start).saturating_mul(BULK_DIVISOR) > self.index.key_count();
        if is_bulk {
            self.index.remove_all(&positions);
        }
        while let Some(record) = queue.pop_below(revision, &mut self.slots) {
            self.dropped.insert(record.at, &record.key);
            self.size.deduct(record.size());
            self.zones.raise(&record.key, Floor::after(record.at.revision));
            if !is_bulk {
                self.index.remove(record.key, &positions);
            }
        }
    }

    /// Drops the entries that a queue's oldest records replaced, if those belong to `revision`.
    fn drop_entries(&mut self, number: usize, revision: u64) {
        let Some(queue) = self.queues.get_mut(number) else { return };
        self.size.deduct(queue.drop_entries(revision, &mut self.slots));
        if let Some(oldest) = queue.oldest().filter(|oldest| oldest.at.revision == revision) {
            self.zones.raise(&oldest.key, Floor::at(revision));
        }
    }
}

/// The revision through which to discard so that a whole chunk goes, which then need not be read or hashed again. It is 0 if the
/// queue has only its open segment.
fn end_of_oldest_chunk(queue: &Queue) -> u64 {
    let Some(segment) = queue.segments.front().filter(|_| queue.segments.len() > 1) else { return 0 };
    segment.records.iter().find_or_last(|record| record.own_slot().is_some()).map_or(0, |record| record.at.revision)
}

/// The revision through which versions 2 and 3 discard: the first after which the rest fits.
fn last_excess_revision(queue: &Queue, budget: Budget) -> u64 {
    let mut last = 0;
    let mut bytes = queue.size.total;
    for (segment, segments_left) in queue.segments.iter().zip((1..=queue.segments.len() as u64).rev()) {
        for record in &segment.records {
            if record.at.revision > last && fits_ring(bytes, segments_left, budget) {
                return last;
            }
            last = record.at.revision;
            bytes = bytes.saturating_sub(record.size().total);
        }
    }
    last
}

const fn fits_ring(bytes: u64, segments: u64, budget: Budget) -> bool {
    bytes <= budget.records && segments <= RING_SLOTS as u64
}
