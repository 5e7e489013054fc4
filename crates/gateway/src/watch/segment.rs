//! A run of consecutive revisions in memory.

use super::batch::Batch;
use super::block::Block;
use crate::limits::ENTRY_OVERHEAD_BYTES;
use pbft_invariant::deduct;
use pbft_services::kv::{Event, Interval, Revision, RightsVersion};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// The selected events of a span of revisions.
#[derive(Default)]
pub struct Segment {
    span: Range<u64>,
    /// The rights under which the replicas selected the events.
    pub rights: RightsVersion,
    /// The revisions, in blocks that are not empty.
    blocks: VecDeque<Block>,
    bytes: usize,
}

impl Segment {
    /// An empty segment that continues at `start`.
    pub fn new(start: u64, rights: RightsVersion) -> Self {
        Self { span: start..start, rights, ..Self::default() }
    }

    /// The first revision after the segment.
    pub const fn end(&self) -> u64 {
        self.span.end
    }

    /// The memory that its events take.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the revisions with events before `end`.
    pub fn extend(&mut self, revisions: Vec<Revision>, end: u64) {
        self.span.end = end;
        if revisions.is_empty() {
            return;
        }
        // The added block stays apart until the next call, so the watchers that keep up search only that one.
        self.join_last_blocks();
        let mut block = Block::default();
        for revision in revisions {
            let bytes = revision.events.iter().map(event_bytes).sum();
            self.bytes = self.bytes.saturating_add(bytes);
            block.push(Arc::new(revision), bytes);
        }
        self.blocks.push_back(block);
    }

    /// Keeps the blocks few, because a watcher that is far behind searches each.
    fn join_last_blocks(&mut self) {
        while let Some(last) = self.blocks.pop_back() {
            match self.blocks.back_mut() {
                Some(before) if before.should_join(&last) => before.join(last),
                _ => return self.blocks.push_back(last),
            }
        }
    }

    /// Drops the oldest revisions until the rest fits into `limit` bytes, or only one is left.
    pub fn trim(&mut self, limit: usize) {
        while self.bytes > limit
            && self.blocks.iter().take(2).map(Block::revision_count).sum::<usize>() > 1
            && let Some((oldest, bytes)) = self.blocks.front_mut().and_then(Block::pop_oldest)
        {
            deduct(&mut self.bytes, bytes);
            self.span.start = oldest.revision.saturating_add(1);
            self.blocks.pop_front_if(|block| block.revision_count() == 0);
        }
    }

    /// The events of `keys` in the first revisions of `wanted`, or `None` if it starts outside the segment.
    pub fn read(&mut self, keys: &Interval, wanted: &Range<u64>) -> Option<Batch> {
        if !self.span.contains(&wanted.start) {
            return None;
        }
        let mut batch = Batch::empty(wanted.end.min(self.span.end));
        let first = self.blocks.partition_point(|block| block.ends_before(wanted.start));
        for block in self.blocks.range_mut(first..) {
            block.read(keys, wanted.start, &mut batch);
            if !block.ends_before(batch.end) {
                break;
            }
        }
        Some(batch)
    }
}

/// The memory that an event takes.
pub fn event_bytes(event: &Event) -> usize {
    let entries = event.entry.iter().chain(&event.previous).flat_map(|entry| [entry.key.len(), entry.value.len()]);
    entries.chain([event.key.len()]).map(|bytes| bytes.saturating_add(ENTRY_OVERHEAD_BYTES / 2)).sum()
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A revision that deletes one key.
    pub fn deletion(revision: u64, key: &[u8]) -> Revision {
        Revision { revision, events: vec![Event { revision, key: key.into(), entry: None, previous: None, ends_revision: true }] }
    }

    fn read(segment: &mut Segment, wanted: Range<u64>) -> Option<(Vec<u64>, u64)> {
        let batch = segment.read(&Interval::prefix(""), &wanted)?;
        let revisions = batch.events().map(|event| event.revision).collect();
        Some((revisions, batch.end))
    }

    #[test]
    fn many_small_steps_leave_few_blocks() {
        let mut segment = Segment::new(0, RightsVersion::default());
        for end in 1..=1000_u64 {
            segment.extend(vec![deletion(end.saturating_sub(1), b"a")], end);
            assert!(segment.blocks.len() <= 10);
        }
        assert_eq!(read(&mut segment, 3..998), Some((Vec::from_iter(3..998), 998)));
        segment.trim(0);
        assert_eq!((segment.blocks.len(), read(&mut segment, 999..1000)), (1, Some((vec![999], 1000))));
    }

    #[test]
    fn a_batch_has_whole_revisions_within_the_size_limit() {
        let mut segment = Segment::new(5, RightsVersion::default());
        segment.extend(vec![deletion(5, b"a"), deletion(6, b"b"), deletion(7, &vec![0; 2 << 20]), deletion(8, b"c")], 9);
        assert_eq!(read(&mut segment, 5..6), Some((vec![5], 6)));
        assert_eq!(read(&mut segment, 5..20), Some((vec![5, 6], 7)));
        assert_eq!(read(&mut segment, 7..20), Some((vec![7], 8)));
        assert_eq!(read(&mut segment, 8..20), Some((vec![8], 9)));
        assert_eq!((read(&mut segment, 4..20), read(&mut segment, 9..20)), (None, None));
        segment.trim(0);
        assert_eq!((read(&mut segment, 7..20), read(&mut segment, 8..20)), (None, Some((vec![8], 9))));
    }
}
