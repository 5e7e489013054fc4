//! Finds the first page of a sorted range. It passes over the index once, and reads only the values that it sorts by or returns.

use super::{Budget, Rank};
use crate::kv::evaluate::Walk;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::{Range, RangeResult, Sort, SortField};
use pbft_invariant::deduct;
use std::collections::BTreeMap;

pub(in crate::kv) struct FirstJob {
    /// The pass over the range, until it has ended.
    walk: Option<Walk>,
    candidates: Candidates,
    result: RangeResult,
}

/// The lowest ranks so far that fit into the limit and the page.
struct Candidates {
    range: Range,
    sort: Sort,
    after: Option<Rank>,
    /// The size of each candidate, and that of all.
    sizes: BTreeMap<Rank, usize>,
    bytes: usize,
    /// The lowest rank that did not fit. A higher one must stay out too, even if it is smaller.
    excluded: Option<Rank>,
}

impl FirstJob {
    pub fn new(range: Range, sort: Sort, after: Option<Rank>) -> Self {
        Self {
            walk: Some(Walk::new((&range.keys).into(), range.revision)),
            result: RangeResult { revision: range.revision, ..RangeResult::default() },
            candidates: Candidates { range, sort, after, sizes: BTreeMap::new(), bytes: 0, excluded: None },
        }
    }

    /// Does one step, and returns the page after the last. The revision must still be readable.
    pub fn step(&mut self, state: &State, budget: Budget) -> Option<&RangeResult> {
        let Some(walk) = &mut self.walk else { return self.load(state, budget) };
        let mut read = 0_usize;
        let has_ended = walk.step(state, budget.step_keys, |entry| {
            if read >= budget.step_bytes {
                return false;
            }
            self.result.count = self.result.count.saturating_add(1);
            read = read.saturating_add(self.candidates.offer(entry, budget));
            true
        });
        if has_ended {
            self.walk = None;
        }
        None
    }

    fn load(&mut self, state: &State, budget: Budget) -> Option<&RangeResult> {
        let Candidates { range, sizes, excluded, .. } = &mut self.candidates;
        let mut read = 0_usize;
        while let Some((rank, bytes)) = sizes.pop_first() {
            let entry = state.entry_at(&rank.key, range.revision)?;
            self.result.entries.push(if range.keys_only {
                entry.load_metadata().to_entry_without_value()
            } else {
                entry.load().to_entry()
            });
            read = read.saturating_add(bytes.max(Budget::MIN_READ_BYTES));
            if read >= budget.step_bytes {
                return None;
            }
        }
        self.result.more = excluded.is_some();
        self.result.is_partial = self.result.more && self.result.entries.len() as u64 != range.limit;
        Some(&self.result)
    }
}

impl Candidates {
    /// Returns the bytes that the entry counts for in a step.
    fn offer(&mut self, entry: &EntryRef<'_>, budget: Budget) -> usize {
        if !self.range.selects(entry) {
            return 0;
        }
        if self.sort.field == SortField::Value {
            // The rank holds the value, even if the page will not.
            self.insert(Rank::of(&entry.load().to_entry(), self.sort), entry.encoded_len(), budget);
            return entry.encoded_len().max(Budget::MIN_READ_BYTES);
        }
        self.insert(Rank::of(&entry.load_metadata().to_entry_without_value(), self.sort), self.range.result_bytes(entry), budget);
        entry.key().len()
    }

    fn insert(&mut self, rank: Rank, bytes: usize, budget: Budget) {
        let is_too_low = self.after.as_ref().is_some_and(|after| rank <= *after);
        let is_too_high = self.excluded.as_ref().is_some_and(|excluded| rank > *excluded);
        if is_too_low || is_too_high {
            return;
        }
        self.sizes.insert(rank, bytes);
        self.bytes = self.bytes.saturating_add(bytes);
        while self.is_overfull(budget)
            && let Some((highest, bytes)) = self.sizes.pop_last()
        {
            deduct(&mut self.bytes, bytes);
            self.excluded = Some(highest);
        }
    }

    fn is_overfull(&self, budget: Budget) -> bool {
        let count = self.sizes.len() as u64;
        (self.range.limit > 0 && count > self.range.limit) || (count > 1 && self.bytes > budget.page_bytes)
    }
}
