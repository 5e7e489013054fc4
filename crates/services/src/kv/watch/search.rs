//! Searches the history for the events of a selection, in bounded steps.

use super::{PlacedEvent, Selection, WatchPage};
use crate::kv::access::{Caller, Right};
use crate::kv::bounds::Bounds;
use crate::kv::fetch::{Budget, EventBuilder, MAX_INDEXED_KEYS};
use crate::kv::history::Floor;
use crate::kv::program::FIRST_NOTE_KEY;
use crate::kv::state::State;
use crate::kv::work::Work;
use crate::kv::{Action, Cursor, Interval, KeyRange, Range};
use pbft_message::codec;

/// The history's index helps a selection of at most this many intervals.
const MAX_INDEXED_INTERVALS: usize = 8;
/// The work of searching a user's roles in one step.
const MAX_STEP_WORK: u64 = 100_000;

/// The rights under which events are selected (R28).
#[derive(Clone, Copy)]
pub(in crate::kv) enum Reader<'a> {
    /// The store has neither accounts nor users.
    Anyone,
    Member(Caller<'a>),
    /// The client's key is bound to a user who cannot log in.
    Nobody,
}

impl Reader<'_> {
    fn may_read(self, key: &[u8], work: &Work) -> bool {
        match self {
            Self::Anyone => true,
            Self::Member(caller) => caller.check_key(Right::Read, key, work).is_ok(),
            Self::Nobody => false,
        }
    }

    fn may_read_all(self, keys: &KeyRange, work: &Work) -> bool {
        match self {
            Self::Anyone => true,
            Self::Member(caller) => caller.check_action(&Action::Range(Range::new(keys.clone())), work).is_ok(),
            Self::Nobody => false,
        }
    }
}

/// The reason why a step has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum Stop {
    End,
    FullPage,
    FullStep,
    /// The next selected event may be lost.
    Loss,
}

/// The work on one page.
pub(in crate::kv) struct Search {
    selection: Selection,
    /// The first revision that is not wanted.
    end: u64,
    bytes: usize,
    pub page: WatchPage,
    /// Whether a compaction has taken a wanted previous entry. A replica that has yet to run it gives another page.
    pub lacks_previous: bool,
}

impl Search {
    pub const fn new(selection: Selection, from: Cursor, end: u64) -> Self {
        Self {
            selection,
            end,
            bytes: 0,
            page: WatchPage { events: Vec::new(), next: from, more_through: None },
            lacks_previous: false,
        }
    }

    /// The oldest revision from which the history has all selected events.
    pub fn oldest(&self, state: &State) -> u64 {
        let floor = self.ranges().map(|keys| state.history.floor_of(&keys)).max().unwrap_or_default();
        oldest_event(floor, self.wants_notes(state))
    }

    fn wants_notes(&self, state: &State) -> bool {
        state.is_programs() && self.selection.keys.intervals().last().is_some_and(|last| !last.ends_by(FIRST_NOTE_KEY))
    }

    /// Whether every selected key may have lost an event.
    pub fn has_lost_all(&self, state: &State) -> bool {
        let revision = self.page.next.revision;
        let is_lost = |keys: KeyRange| state.history.zones().floors_of(&keys).all(|floor| revision < floor.oldest_event);
        !state.history.knows_changed_keys_from(revision) && self.ranges().all(is_lost)
    }

    pub fn step(&mut self, state: &State, reader: Reader<'_>, budget: Budget) -> Stop {
        let revision = self.page.next.revision;
        if !state.history.knows_changed_keys_from(revision) && revision < self.oldest(state) {
            return Stop::Loss;
        }
        let is_far_behind = self.end.saturating_sub(revision) > budget.step_keys as u64;
        let first = if is_far_behind { self.first_possible_event(state, reader) } else { revision };
        let changes = state.history.changes_from(self.page.next.max(Cursor::start_of(first)));

        let work = Work::new(u64::MAX);
        let mut events = EventBuilder::new(state);
        let mut read = 0_usize;
        let last_purge = state.history.purged.highest_floor();
        for (passed, change) in changes.take_while(|change| change.at.revision < self.end).enumerate() {
            self.page.next = change.at;
            if passed >= budget.step_keys || read >= budget.step_bytes || work.done() >= MAX_STEP_WORK {
                return Stop::FullStep;
            }
            // The rights come first, so that the end of a step reveals nothing about a hidden key.
            if !reader.may_read(change.key, &work) || !self.selection.keys.contains(change.key) {
                continue;
            }
            // Only an event from before the last purge needs the search of the purged ranges.
            let floor = if change.at.revision > last_purge.compacted {
                state.history.zones().floor_of_key(change.key)
            } else {
                state.history.floor_of_key(change.key)
            };
            let oldest = oldest_event(floor, state.history.is_note(change.key));
            let Some(record) = change.record.filter(|record| record.at.revision >= oldest) else { return Stop::Loss };
            let wants_previous = self.selection.with_previous.contains(change.key);
            let has_previous = record.at.revision > floor.compacted;
            self.lacks_previous |= wants_previous && !has_previous;
            let event = PlacedEvent { index: record.at.index, event: events.build(record, wants_previous && has_previous) };
            let bytes = codec::encoded_size(&event);
            if !budget.has_room(self.bytes, bytes) {
                return Stop::FullPage;
            }
            self.bytes = self.bytes.saturating_add(bytes);
            read = read.saturating_add(bytes.max(Budget::MIN_READ_BYTES));
            self.page.events.push(event);
        }
        self.page.next = self.page.next.max(Cursor::start_of(self.end));
        Stop::End
    }

    /// The revision to which the history's index lets the search skip. The index knows neither lost events, nor rights, nor notes.
    fn first_possible_event(&self, state: &State, reader: Reader<'_>) -> u64 {
        let revision = self.page.next.revision;
        let work = Work::new(MAX_STEP_WORK);
        let may_use_index = self.selection.keys.intervals().len() <= MAX_INDEXED_INTERVALS
            && !self.wants_notes(state)
            && revision >= self.oldest(state)
            && self.ranges().all(|keys| reader.may_read_all(&keys, &work));
        if !may_use_index {
            return revision;
        }
        let first_of =
            |keys: KeyRange| state.history.first_possible_change(&Bounds::new(&keys.start, &keys.end), revision, MAX_INDEXED_KEYS);
        self.ranges().map(first_of).min().unwrap_or(self.end)
    }

    fn ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.selection.keys.intervals().iter().cloned().map(Interval::into_range)
    }
}

/// The oldest revision whose events are kept. A compacted revision keeps its other events, but not its notes.
const fn oldest_event(floor: Floor, is_note: bool) -> u64 {
    if is_note && floor.compacted > 0 { floor.compacted.saturating_add(1) } else { floor.oldest_event }
}
