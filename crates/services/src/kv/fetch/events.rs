//! Finds the past events of a range of keys, as the clients of release 0.1.3 ask for them.

use super::{Budget, EventsQuestion, RangeEvents};
use crate::kv::bounds::Bounds;
use crate::kv::history::Record;
use crate::kv::state::State;
use crate::kv::{Cursor, Event, KeyRange};
use pbft_message::codec;

/// For a range with at most this many changed keys, the history's index leads from one event to the next.
pub(in crate::kv) const MAX_INDEXED_KEYS: usize = 64;

/// The work on one page of events.
pub(in crate::kv) struct EventsJob {
    keys: KeyRange,
    end: u64,
    compacted: u64,
    page: RangeEvents,
    bytes: usize,
}

impl EventsJob {
    pub fn new(EventsQuestion { keys, from, end, compacted, .. }: EventsQuestion) -> Self {
        Self { keys, end, compacted, page: RangeEvents { events: Vec::new(), next: from }, bytes: 0 }
    }

    /// Does one step, and returns the page after the last. The history must still hold the wanted revisions whole.
    pub fn step(&mut self, state: &State, budget: Budget) -> Option<&RangeEvents> {
        let bounds = Bounds::new(&self.keys.start, &self.keys.end);
        let revision = state.history.first_possible_change(&bounds, self.page.next.revision, MAX_INDEXED_KEYS);
        let start = self.page.next.max(Cursor { revision, index: 0 });
        let records = state.history.records_from(start).take_while(|record| record.at.revision < self.end);
        let mut read = 0_usize;
        for (passed, record) in records.enumerate() {
            self.page.next = record.at;
            if passed >= budget.step_keys || read >= budget.step_bytes {
                return None;
            }
            if self.keys.contains(&record.key) {
                let event = event_of(state, record, record.at.revision > self.compacted);
                let bytes = codec::encoded_size(&event);
                if !budget.has_room(self.bytes, bytes) {
                    return Some(&self.page);
                }
                self.bytes = self.bytes.saturating_add(bytes);
                read = read.saturating_add(bytes.max(Budget::MIN_READ_BYTES));
                self.page.events.push(event);
            }
        }
        self.page.next = Cursor { revision: self.end, index: 0 };
        Some(&self.page)
    }
}

/// The values are copied, because the job outlives the step and must not hold whole chunks.
pub(in crate::kv) fn event_of(
    state: &State,
    Record { at: Cursor { revision, .. }, key, previous, .. }: &Record,
    with_previous: bool,
) -> Event {
    let entry = state.entry_at(key, *revision).map(|entry| entry.load().to_entry());
    let previous = previous.as_ref().filter(|_| with_previous).map(|previous| previous.as_entry().to_entry());
    Event { revision: *revision, key: (**key).into(), entry, previous, ends_revision: false }
}
