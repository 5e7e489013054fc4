//! Counts a range at a fixed revision, and reads one page of it.

use super::Budget;
use super::counts::{Count, Counts};
use crate::kv::evaluate::Walk;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::{Interval, Range, RangeEnd, RangeResult};
use pbft_message::codec;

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
    /// The small entries with which the page begins, if the caller takes it encoded. They need no allocations of their own.
    encoded: Option<Vec<u8>>,
    /// The result, without the entries in `encoded`.
    result: RangeResult,
    /// The number and the size of all entries.
    taken: u64,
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
        let result = RangeResult { revision, ..RangeResult::default() };
        let page = Page { range, encoded: None, result, taken: 0, bytes: 0 };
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

    /// Like [`step`](Self::step), but returns the page's encoding. All steps of a job must use the same method.
    pub fn step_encoded(&mut self, state: &State, counts: &Counts, budget: Budget) -> Option<Vec<u8>> {
        self.page.encoded.get_or_insert_default();
        self.step(state, counts, budget)?;
        Some(self.page.encode())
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
        let is_at_limit = self.range.limit > 0 && self.taken == self.range.limit;
        if is_at_limit || !budget.has_room(self.bytes, bytes) {
            self.result.more = true;
            self.result.is_partial = !is_at_limit;
            return 0;
        }
        self.taken = self.taken.saturating_add(1);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.range.keys_only {
            self.result.entries.push(entry.load_metadata().to_entry_without_value());
            return bytes;
        }
        // A small value is copied, so that the page does not hold a block of the disk's cache for each.
        match &mut self.encoded {
            _ if bytes >= MIN_SHARED_BYTES => self.result.entries.push(entry.to_entry()),
            Some(encoded) if self.result.entries.is_empty() => entry.encode_into(encoded),
            _ => self.result.entries.push(entry.load().to_entry()),
        }
        bytes.max(Budget::MIN_READ_BYTES)
    }

    /// The encoding of the result with all entries.
    fn encode(&self) -> Vec<u8> {
        let result = codec::encode(&self.result);
        let Some(first_entries) = self.encoded.as_deref().filter(|encoded| !encoded.is_empty()) else { return result };
        // A result begins with its revision and the number of its entries.
        let start = codec::encode(&(self.result.revision, self.taken));
        let rest = result.get(start.len()..).unwrap_or_default();
        [start.as_slice(), first_entries, rest].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::entries::StoredEntry;
    use crate::kv::{Entry, KeyRange};
    use pbft_chunkmap::Sizes;

    fn entry(key: u8, value_bytes: usize) -> Entry {
        let value = vec![7_u8; value_bytes].into();
        Entry { key: vec![key].into(), value, create_revision: 2, mod_revision: 3, version: 4, lease: 5 }
    }

    #[test]
    fn entries_that_are_encoded_early_keep_their_place_and_count_towards_the_limit() {
        let entries = [entry(1, 0), entry(2, 9), entry(3, MIN_SHARED_BYTES), entry(4, 9), entry(5, 9)];
        for (limit, unencoded) in [(1_usize, 0_usize), (2, 0), (3, 1), (4, 2)] {
            let keys = KeyRange { start: vec![1_u8].into(), end: RangeEnd::Last };
            let range = Range { limit: limit as u64, ..Range::new(keys) };
            let result = RangeResult { revision: 6, count: 5, ..RangeResult::default() };
            let mut page = Page { range, encoded: Some(Vec::new()), result: result.clone(), taken: 0, bytes: 0 };
            for entry in &entries {
                page.offer(&EntryRef::InMemory(&StoredEntry::new(entry)), Budget::new(Sizes::STANDARD, 1 << 20));
            }
            let expected = RangeResult { entries: entries[..limit].to_vec(), more: true, ..result };
            assert_eq!(page.encode(), codec::encode(&expected));
            assert_eq!(page.result.entries.len(), unencoded);
        }
    }
}
