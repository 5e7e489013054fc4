//! Counts a range at a fixed revision, and reads one page of it.

use super::Budget;
use super::counts::{Count, Counts};
use crate::kv::evaluate::Walk;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::{Interval, Range, RangeEnd, RangeResult};

/// From this size on, an entry shares the memory from which it was read until the page is encoded.
const MIN_SHARED_BYTES: usize = 1 << 10;

/// The work on one page. Its result equals that of the ordered command, apart from the size of the page.
pub(in crate::kv) struct RangeJob {
    keys: Interval,
    counting: Option<Counting>,
    reading: Walk,
    page: Page,
}

struct Counting {
    walk: Walk,
    seen: u64,
    /// The remembered count of a longer range. The walk then covers only the keys that this range lacks.
    known: Option<u64>,
}

struct Page {
    /// The read, whose offset falls as entries are skipped.
    range: Range,
    result: RangeResult,
    bytes: usize,
}

impl RangeJob {
    pub fn new(range: Range, counts: &Counts) -> Self {
        let keys = Interval::new(&range.keys.start, &range.keys.end);
        let revision = range.revision;
        let counting = (range.offset == 0 && !keys.is_empty()).then(|| match counts.nearest(&keys, revision) {
            Some(known) => {
                let passed = Interval { start: known.keys.start, end: Some(keys.start.clone()) };
                Counting { walk: Walk::new(passed, revision), seen: 0, known: Some(known.count) }
            }
            None => Counting { walk: Walk::new(keys.clone(), revision), seen: 0, known: None },
        });
        let page = Page { range, result: RangeResult { revision, ..RangeResult::default() }, bytes: 0 };
        Self { reading: Walk::new(keys.clone(), revision), keys, counting, page }
    }

    pub fn without_count(self) -> Self {
        Self { counting: None, ..self }
    }

    /// Does one step, and returns the page after the last. The revision must still be readable.
    pub fn step(&mut self, state: &State, counts: &Counts, budget: Budget) -> Option<&RangeResult> {
        if self.page.range.keys.end == RangeEnd::Start {
            self.page.read_key(state, budget, self.counting.is_some());
            return Some(&self.page.result);
        }
        if let Some(counting) = &mut self.counting {
            let count = counting.step(state, budget)?;
            counts.remember(Count { keys: self.keys.clone(), revision: self.page.range.revision, count });
            self.page.result.count = count;
            self.counting = None;
        }
        let is_finished = self.page.range.count_only || self.read(state, budget);
        is_finished.then_some(&self.page.result)
    }

    fn read(&mut self, state: &State, budget: Budget) -> bool {
        let mut read = 0_usize;
        // A step looks ahead in the history by this many keys, which is wasted on those that it cannot reach.
        let reachable = (budget.step_bytes / Budget::MIN_READ_BYTES).saturating_add(1);
        let max_keys = if self.page.range.keys_only { budget.step_keys } else { reachable };
        let has_ended = self.reading.step(state, max_keys, |entry| {
            if read >= budget.step_bytes {
                return false;
            }
            read = read.saturating_add(self.page.offer(entry, budget));
            !self.page.result.more
        });
        has_ended || self.page.result.more
    }
}

impl Counting {
    fn step(&mut self, state: &State, budget: Budget) -> Option<u64> {
        let has_ended = self.walk.step(state, budget.step_keys, |_| {
            self.seen = self.seen.saturating_add(1);
            true
        });
        has_ended.then(|| self.known.map_or(self.seen, |known| known.saturating_sub(self.seen)))
    }
}

impl Page {
    /// Reads a range of one key, for which a lookup is cheaper than a walk.
    fn read_key(&mut self, state: &State, budget: Budget, is_counted: bool) {
        let Some(entry) = state.entry_at(&self.range.keys.start, self.range.revision) else { return };
        self.result.count = u64::from(is_counted);
        if !self.range.count_only {
            self.offer(&entry, budget);
        }
    }

    /// Adds an entry, skips it, or ends the page before it. Returns the bytes that this counts for in a step.
    fn offer(&mut self, entry: &EntryRef<'_>, budget: Budget) -> usize {
        if !self.range.selects(entry) {
            return 0;
        }
        if let Some(offset) = self.range.offset.checked_sub(1) {
            self.range.offset = offset;
            return 0;
        }
        let bytes = self.range.result_bytes(entry);
        let is_at_limit = self.range.limit > 0 && self.result.entries.len() as u64 == self.range.limit;
        if is_at_limit || !budget.has_room(self.bytes, bytes) {
            self.result.more = true;
            self.result.is_partial = !is_at_limit;
            return 0;
        }
        self.bytes = self.bytes.saturating_add(bytes);
        if self.range.keys_only {
            self.result.entries.push(entry.load_metadata().to_entry_without_value());
            return bytes;
        }
        // A small value is copied, so that the page does not hold a block of the disk's cache for each.
        let is_small = bytes < MIN_SHARED_BYTES;
        self.result.entries.push(if is_small { entry.load().to_entry() } else { entry.to_entry() });
        bytes.max(Budget::MIN_READ_BYTES)
    }
}
