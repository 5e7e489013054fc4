//! Finds where the pages of a range begin, so that a distant client can fetch several at once. It reads no value.

use super::Budget;
use crate::kv::evaluate::Walk;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::{Range, RangeEnd};
use pbft_message::Blob;
use serde::{Deserialize, Serialize};

const MAX_PAGES: usize = 64;

/// The starts of a range's pages after the first, or of only the next of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline(Vec<PageStart>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PageStart {
    key: Blob,
    /// The number of entries on the pages before it.
    passed: u64,
}

impl Outline {
    /// The reads that give the later pages of the outlined range, each after the number of entries that precede it.
    pub fn reads(self, range: &Range) -> Vec<(u64, Range)> {
        let mut reads = Vec::new();
        for PageStart { key, passed } in self.0 {
            let mut read = Range { offset: 0, limit: range.limit.saturating_sub(passed), ..range.clone() };
            if read.keys.end == RangeEnd::Prefix {
                read.keys.end = RangeEnd::after_prefix(&range.keys.start);
            }
            read.keys.start = key;
            reads.push((passed, read));
        }
        reads
    }
}

pub(in crate::kv) struct OutlineJob {
    walk: Walk,
    cutter: Cutter,
}

/// Ends each page where a [`RangeJob`](super::RangeJob) would.
struct Cutter {
    /// The read, whose offset falls as entries are skipped.
    range: Range,
    outline: Outline,
    outline_bytes: usize,
    passed: u64,
    page_bytes: usize,
}

impl OutlineJob {
    pub fn new(range: Range) -> Self {
        let walk = Walk::new((&range.keys).into(), range.revision);
        Self { walk, cutter: Cutter { range, outline: Outline::default(), outline_bytes: 0, passed: 0, page_bytes: 0 } }
    }

    /// Does one step, and returns the outline after the last. The revision must still be readable.
    pub fn step(&mut self, state: &State, budget: Budget) -> Option<&Outline> {
        let has_ended = self.walk.step(state, budget.step_keys, |entry| {
            self.cutter.pass(entry, budget);
            !self.cutter.is_finished(budget)
        });
        (has_ended || self.cutter.is_finished(budget)).then_some(&self.cutter.outline)
    }
}

impl Cutter {
    fn pass(&mut self, entry: &EntryRef<'_>, budget: Budget) {
        if !self.range.selects(entry) {
            return;
        }
        if let Some(offset) = self.range.offset.checked_sub(1) {
            self.range.offset = offset;
            return;
        }
        let bytes = self.range.result_bytes(entry);
        if !budget.has_room(self.page_bytes, bytes) {
            self.outline.0.push(PageStart { key: entry.key().into(), passed: self.passed });
            self.outline_bytes = self.outline_bytes.saturating_add(entry.key().len());
            self.page_bytes = 0;
        }
        self.page_bytes = self.page_bytes.saturating_add(bytes);
        self.passed = self.passed.saturating_add(1);
    }

    fn is_finished(&self, budget: Budget) -> bool {
        let is_at_limit = self.range.limit > 0 && self.passed == self.range.limit;
        is_at_limit || self.outline.0.len() >= MAX_PAGES || self.outline_bytes >= budget.page_bytes
    }
}
