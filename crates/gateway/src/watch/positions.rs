//! The positions of one stream's watchers in the sequence of revisions.

use pbft_services::kv::{KeyRange, Revision};
use std::collections::BTreeMap;
use std::ops::Range;

/// For each watcher, its keys and the first revision that it has yet to see.
#[derive(Default)]
pub struct Positions(BTreeMap<i64, (KeyRange, u64)>);

/// The keys that a span of revisions changed.
pub struct Changes<'a> {
    span: Range<u64>,
    sorted_keys: Vec<&'a [u8]>,
}

impl<'a> Changes<'a> {
    /// Indexes the revisions from `start` on.
    pub fn new(start: u64, revisions: &'a [Revision]) -> Self {
        let mut sorted_keys: Vec<&[u8]> = revisions.iter().flat_map(|revision| &revision.events).map(|event| &*event.key).collect();
        sorted_keys.sort_unstable();
        Self { span: start..revisions.last().map_or(start, |last| last.revision.saturating_add(1)), sorted_keys }
    }

    fn touch(&self, keys: &KeyRange) -> bool {
        let first = self.sorted_keys.partition_point(|key| *key < &*keys.start);
        self.sorted_keys.get(first).is_some_and(|key| keys.contains(key))
    }
}

impl Positions {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn insert(&mut self, id: i64, keys: KeyRange, position: u64) {
        self.0.insert(id, (keys, position));
    }

    pub fn remove(&mut self, id: i64) {
        self.0.remove(&id);
    }

    pub fn set(&mut self, id: i64, position: u64) {
        self.0.entry(id).and_modify(|(_, current)| *current = position);
    }

    /// The watchers that have not reached `end`, with their positions.
    pub fn before(&self, end: u64) -> Vec<(i64, u64)> {
        self.0.iter().map(|(id, (_, position))| (*id, *position)).filter(|(_, position)| *position < end).collect()
    }

    /// Moves watchers past changes that do not concern them, so that a quiet watcher never falls behind. Returns whether any
    /// watcher has revisions left to read.
    pub fn skip_unrelated(&mut self, changes: &Changes<'_>) -> bool {
        let mut has_work = false;
        for (keys, position) in self.0.values_mut() {
            if changes.span.contains(position) && !changes.touch(keys) {
                *position = changes.span.end;
            }
            has_work |= *position < changes.span.end;
        }
        has_work
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::segment::tests::deletion;

    #[test]
    fn only_current_watchers_of_other_keys_skip_changes() {
        let revisions = [deletion(5, b"b/1"), deletion(6, b"a")];
        let (mut positions, changes) = (Positions::default(), Changes::new(5, &revisions));
        positions.insert(0, KeyRange::key("b"), 5);
        positions.insert(1, KeyRange::key("a"), 9);
        assert!(!positions.skip_unrelated(&changes));
        positions.insert(2, KeyRange::prefix("b"), 5);
        positions.insert(3, KeyRange::key("c"), 4);
        assert!(positions.skip_unrelated(&changes));
        assert_eq!(positions.before(10), [(0, 7), (1, 9), (2, 5), (3, 4)]);
    }
}
