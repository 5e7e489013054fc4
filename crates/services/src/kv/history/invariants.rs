//! Checks the history's sizes, positions and index against its records.

use super::{HISTORY_CHUNKS, History, Record};
use pbft_invariant::{Checked, ensure, ensure_equal};

impl History {
    pub fn check_invariants(&self, current: u64) -> Checked {
        let segments = &self.log.segments;
        ensure(segments.len() <= HISTORY_CHUNKS as usize, "each segment of the history has a chunk")?;
        ensure(segments.iter().is_sorted_by(|one, next| one.end() == next.first), "the history's positions have no gap")?;
        for segment in segments {
            ensure(!segment.records.is_empty(), "each segment of the history has records")?;
            ensure_equal("the bytes of a history segment", segment.bytes, segment.records.iter().map(Record::size).sum())?;
        }
        ensure_equal("the bytes of the history", self.bytes, segments.iter().map(|segment| segment.bytes).sum())?;

        let revisions = || segments.iter().flat_map(|segment| &segment.records).map(|record| record.revision);
        let kept = self.extent().oldest_event..=current;
        ensure(revisions().is_sorted(), "the history is in the order of revisions")?;
        ensure(revisions().all(|revision| kept.contains(&revision)), "the history's records are within its extent")?;
        ensure(self.index == self.log.index(), "the history's index lists exactly its records")
    }
}
