//! Finds the events of a watcher's keys in some consecutive revisions.
//!
//! A few watchers scan the revisions. Once the scans have wasted about as much work as sorting takes, the events are sorted by key,
//! and each further watcher visits only its own.

use super::batch::Batch;
use pbft_invariant::deduct;
use pbft_services::kv::{Interval, Revision};
use std::collections::VecDeque;
use std::sync::Arc;

/// Sorting the events takes about as long as this many scans.
const SCANS_PER_SORT: usize = 8;
/// Blocks are joined up to this number of events, so that sorting one does not hold up all streams.
const MAX_JOINED_EVENTS: usize = 16_384;

#[derive(Default)]
pub struct Block {
    /// The revisions with their sizes.
    revisions: VecDeque<(Arc<Revision>, usize)>,
    event_count: usize,
    /// The number of events that scans have visited in vain since the block last changed.
    passed_over: usize,
    /// The places of all events in the order of their keys, once they are sorted.
    by_key: Option<Vec<Place>>,
}

/// The position of a revision in the block, and of an event in that revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    revision: u32,
    event: u32,
}

impl Block {
    pub fn revision_count(&self) -> usize {
        self.revisions.len()
    }

    pub fn ends_before(&self, revision: u64) -> bool {
        self.revisions.back().is_none_or(|(last, _)| last.revision < revision)
    }

    /// Whether to join the block that follows. Only one of a similar size is joined, so each event is sorted only a few times.
    pub const fn should_join(&self, next: &Self) -> bool {
        self.event_count / 2 <= next.event_count && self.event_count.saturating_add(next.event_count) <= MAX_JOINED_EVENTS
    }

    pub fn push(&mut self, revision: Arc<Revision>, bytes: usize) {
        self.forget_order();
        self.event_count = self.event_count.saturating_add(revision.events.len());
        self.revisions.push_back((revision, bytes));
    }

    pub fn join(&mut self, next: Self) {
        for (revision, bytes) in next.revisions {
            self.push(revision, bytes);
        }
    }

    pub fn pop_oldest(&mut self) -> Option<(Arc<Revision>, usize)> {
        self.forget_order();
        let (oldest, bytes) = self.revisions.pop_front()?;
        deduct(&mut self.event_count, oldest.events.len());
        Some((oldest, bytes))
    }

    /// Adds the events of `keys` to a batch, from the revision `start` to the batch's end.
    pub fn read(&mut self, keys: &Interval, start: u64, batch: &mut Batch) {
        if self.by_key.is_none() && self.passed_over > self.event_count.saturating_mul(SCANS_PER_SORT) {
            self.by_key = Some(self.sorted());
        }
        let first = self.revisions.partition_point(|(revision, _)| revision.revision < start);
        match &self.by_key {
            Some(by_key) => self.look_up(by_key, keys, first, batch),
            None => self.scan(keys, first, batch),
        }
    }

    fn scan(&mut self, keys: &Interval, first: usize, batch: &mut Batch) {
        for (revision, bytes) in self.revisions.range(first..) {
            if revision.revision >= batch.end {
                break;
            }
            for (index, event) in revision.events.iter().enumerate() {
                if keys.contains(&event.key) {
                    batch.add(revision, *bytes, index);
                } else {
                    self.passed_over = self.passed_over.saturating_add(1);
                }
            }
        }
    }

    fn look_up(&self, by_key: &[Place], keys: &Interval, first: usize, batch: &mut Batch) {
        let lower = by_key.partition_point(|place| *self.key_at(*place) < *keys.start);
        let own = by_key.iter().skip(lower).take_while(|place| !keys.ends_by(self.key_at(**place)));
        let mut places: Vec<Place> = own.copied().filter(|place| place.revision as usize >= first).collect();
        places.sort_unstable();
        for place in places {
            if let Some((revision, bytes)) = self.revisions.get(place.revision as usize) {
                batch.add(revision, *bytes, place.event as usize);
            }
        }
    }

    fn sorted(&self) -> Vec<Place> {
        let mut places = Vec::with_capacity(self.event_count);
        for (position, (revision, _)) in (0..).zip(&self.revisions) {
            places.extend((0..revision.events.len() as u32).map(|event| Place { revision: position, event }));
        }
        places.sort_unstable_by_key(|place| self.key_at(*place));
        places
    }

    fn key_at(&self, place: Place) -> &[u8] {
        let revision = self.revisions.get(place.revision as usize);
        let event = revision.and_then(|(revision, _)| revision.events.get(place.event as usize));
        event.map(|event| &*event.key).unwrap_or_default()
    }

    fn forget_order(&mut self) {
        self.by_key = None;
        self.passed_over = 0;
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use pbft_services::kv::Event;

    /// A block from revision 2 on, in which each revision deletes `per_revision` of the keys `000` to `999`, out of order.
    fn deletions(per_revision: u64) -> Block {
        let event = |revision, n: u64| {
            let key = format!("{:03}", n * 7 % 1000).into_bytes().into();
            Event { revision, key, entry: None, previous: None, ends_revision: false }
        };
        let mut block = Block::default();
        for (revision, first) in (2..).zip((0..1000).step_by(per_revision as usize)) {
            let events = (first..first + per_revision).map(|n| event(revision, n)).collect();
            block.push(Arc::new(Revision { revision, events }), 1);
        }
        block
    }

    fn read(block: &mut Block, prefix: &str, start: u64, end: u64) -> Vec<Event> {
        let mut batch = Batch::empty(end);
        block.read(&Interval::prefix(prefix), start, &mut batch);
        batch.events().cloned().collect()
    }

    #[test]
    fn only_the_first_few_of_many_watchers_scan_the_events() {
        for per_revision in [1, 1000] {
            let mut block = deletions(per_revision);
            for n in 0..1000 {
                assert_eq!(read(&mut block, &format!("{n:03}"), 2, 2000).len(), 1);
            }
            assert_eq!(block.passed_over, 9 * 999);
        }
    }

    #[test]
    fn a_sorted_block_gives_the_same_events_in_the_same_order() {
        let mut sorted = deletions(10);
        sorted.by_key = Some(sorted.sorted());
        for prefix in ["", "0", "55", "999", "x"] {
            for (start, end) in [(0, 200), (30, 31), (30, 70), (150, 200)] {
                assert_eq!(read(&mut sorted, prefix, start, end), read(&mut deletions(10), prefix, start, end));
            }
        }
        sorted.pop_oldest();
        assert_eq!(read(&mut sorted, "0", 3, 200), read(&mut deletions(10), "0", 3, 200));
    }
}
