//! Finds the past events of a range of keys, as the clients of release 0.1.3 ask for them.

use super::{Budget, EventsQuestion, RangeEvents};
use crate::kv::bounds::Bounds;
use crate::kv::entries::Metadata;
use crate::kv::history::Record;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::{Cursor, Entry, Event, KeyRange};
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
        let mut events = EventBuilder::new(state);
        let mut read = 0_usize;
        for (passed, record) in records.enumerate() {
            self.page.next = record.at;
            if passed >= budget.step_keys || read >= budget.step_bytes {
                return None;
            }
            if self.keys.contains(&record.key) {
                let event = events.build(record, record.at.revision > self.compacted);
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

/// Turns the history's records into events.
pub(in crate::kv) struct EventBuilder<'a> {
    state: &'a State,
    /// Whether the last event's entry was still current. The next one then probably is too, which saves a search of the history.
    expects_current: bool,
}

impl<'a> EventBuilder<'a> {
    pub const fn new(state: &'a State) -> Self {
        Self { state, expects_current: false }
    }

    pub fn build(&mut self, record: &Record, with_previous: bool) -> Event {
        let revision = record.at.revision;
        if self.state.history.is_note(&record.key) {
            let entry = record.previous.as_ref().map(|note| copy_of(&record.key, &note.as_entry()));
            return Event { revision, key: (*record.key).into(), entry, previous: None, ends_revision: false };
        }
        let entry = self.entry_at(&record.key, revision).map(|entry| copy_of(&record.key, &entry));
        let previous =
            record.previous.as_ref().filter(|_| with_previous).map(|previous| copy_of(&record.key, &previous.as_entry()));
        Event { revision, key: (*record.key).into(), entry, previous, ends_revision: false }
    }

    fn entry_at(&mut self, key: &[u8], revision: u64) -> Option<EntryRef<'a>> {
        let state = self.state;
        if self.expects_current
            && let Some(current) = state.entries.get(key)
            && current.metadata().mod_revision == revision
        {
            return Some(current);
        }
        if let Some(overwritten) = state.history.overwritten(key, revision) {
            self.expects_current = false;
            return overwritten;
        }
        let current = state.entries.get(key);
        self.expects_current = current.is_some();
        current
    }
}

/// The value is copied, because a job outlives the step and must not hold whole chunks.
fn copy_of(key: &[u8], entry: &EntryRef<'_>) -> Entry {
    let Metadata { create_revision, mod_revision, version, lease } = entry.metadata();
    Entry { key: key.into(), value: entry.value().into_owned().into(), create_revision, mod_revision, version, lease }
}
