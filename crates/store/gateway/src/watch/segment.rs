//! A run of consecutive revisions in memory.

use crate::limits::{ENTRY_OVERHEAD_BYTES, WATCH_RESPONSE_BYTES};
use pbft_invariant::deduct;
use pbft_services::kv::{Event, Revision, RightsVersion};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// The selected events of a span of revisions.
#[derive(Default)]
pub struct Segment {
    span: Range<u64>,
    /// The rights under which the replicas selected the events.
    pub rights: RightsVersion,
    /// The revisions with their sizes.
    revisions: VecDeque<(Arc<Revision>, usize)>,
    bytes: usize,
}

/// Revisions for about one watch response.
pub struct Batch {
    pub revisions: Vec<Arc<Revision>>,
    /// The first revision that the batch does not cover.
    pub end: u64,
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
        for revision in revisions {
            let bytes = revision.events.iter().map(event_bytes).sum();
            self.bytes = self.bytes.saturating_add(bytes);
            self.revisions.push_back((Arc::new(revision), bytes));
        }
    }

    /// Drops the oldest revisions until the rest fits into `limit` bytes, or only one is left.
    pub fn trim(&mut self, limit: usize) {
        while self.bytes > limit
            && self.revisions.len() > 1
            && let Some((oldest, bytes)) = self.revisions.pop_front()
        {
            deduct(&mut self.bytes, bytes);
            self.span.start = oldest.revision.saturating_add(1);
        }
    }

    /// The first revisions of `wanted`, or `None` if it starts outside the segment.
    pub fn read(&self, wanted: &Range<u64>) -> Option<Batch> {
        if !self.span.contains(&wanted.start) {
            return None;
        }
        let first = self.revisions.partition_point(|(revision, _)| revision.revision < wanted.start);
        let (mut batch, mut total) = (Batch { revisions: Vec::new(), end: wanted.end.min(self.span.end) }, 0_usize);
        for (revision, bytes) in self.revisions.range(first..).take_while(|(revision, _)| revision.revision < wanted.end) {
            total = total.saturating_add(*bytes);
            if total > WATCH_RESPONSE_BYTES && !batch.revisions.is_empty() {
                batch.end = revision.revision;
                break;
            }
            batch.revisions.push(revision.clone());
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

    fn read(segment: &Segment, wanted: Range<u64>) -> Option<(Vec<u64>, u64)> {
        segment.read(&wanted).map(|batch| (batch.revisions.iter().map(|revision| revision.revision).collect(), batch.end))
    }

    #[test]
    fn a_batch_has_whole_revisions_within_the_size_limit() {
        let mut segment = Segment::new(5, RightsVersion::default());
        segment.extend(vec![deletion(5, b"a"), deletion(6, b"b"), deletion(7, &vec![0; 2 << 20]), deletion(8, b"c")], 9);
        assert_eq!(read(&segment, 5..6), Some((vec![5], 6)));
        assert_eq!(read(&segment, 5..20), Some((vec![5, 6], 7)));
        assert_eq!(read(&segment, 7..20), Some((vec![7], 8)));
        assert_eq!(read(&segment, 8..20), Some((vec![8], 9)));
        assert_eq!((read(&segment, 4..20), read(&segment, 9..20)), (None, None));
        segment.trim(0);
        assert_eq!((read(&segment, 7..20), read(&segment, 8..20)), (None, Some((vec![8], 9))));
    }
}
