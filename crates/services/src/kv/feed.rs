//! Whole revisions, and the client's side of the feed of all keys, which the simulator's gateways poll (R26).

use super::{Cursor, Event, EventPage};

/// All events of one revision, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The revision's number.
    pub revision: u64,
    /// Its events; at least one, unless they have been filtered.
    pub events: Vec<Event>,
}

impl Revision {
    /// Keeps only some events, and marks the last of them as the end of the revision.
    pub fn retain(&mut self, keep: impl Fn(&Event) -> bool) {
        self.events.retain(keep);
        self.events.last_mut().into_iter().for_each(|last| last.ends_revision = true);
    }
}

/// The page that at least `weak_quorum` of `pages` support, if there is one. The pages must be different replicas' [possible
/// answers](EventPage::can_answer) to one cursor. Replicas are at different revisions, so the result is the longest prefix that
/// enough of them share.
pub fn agreed_page(pages: &[EventPage], weak_quorum: usize) -> Option<EventPage> {
    let (mut lists, mut floors) = (Vec::new(), Vec::new());
    for page in pages {
        match page {
            EventPage::Events(events) => lists.push(events.as_slice()),
            EventPage::Compacted { oldest } => floors.push(*oldest),
        }
    }
    let shared = |one: &[Event], other: &[Event]| one.iter().zip(other).take_while(|(left, right)| left == right).count();
    let supported = |list: &[Event]| nth_highest(lists.iter().map(|other| shared(list, other)).collect(), weak_quorum);
    let longest = lists.iter().filter_map(|list| list.get(..supported(list)?)).max_by_key(|prefix| prefix.len());
    match longest.filter(|prefix| !prefix.is_empty()) {
        Some(prefix) => Some(EventPage::Events(prefix.to_vec())),
        None => nth_highest(floors, weak_quorum).map(|oldest| EventPage::Compacted { oldest }),
    }
}

/// The `rank`-th highest value, counting from 1.
pub(super) fn nth_highest<T: Ord>(mut values: Vec<T>, rank: usize) -> Option<T> {
    values.sort_unstable();
    values.into_iter().rev().nth(rank.saturating_sub(1))
}

/// Assembles whole revisions from agreed pages, which may end in the middle of one.
#[derive(Clone, Debug)]
pub struct RevisionAssembler {
    revision: u64,
    partial: Vec<Event>,
}

impl RevisionAssembler {
    /// Starts at `revision`.
    pub const fn new(revision: u64) -> Self {
        Self { revision, partial: Vec::new() }
    }

    /// The position from which to ask for events.
    pub const fn cursor(&self) -> Cursor {
        Cursor { revision: self.revision, index: self.partial.len() as u64 }
    }

    /// Adds the agreed events from the cursor on, and returns the revisions that they complete.
    pub fn extend(&mut self, events: Vec<Event>) -> Vec<Revision> {
        let mut complete = Vec::new();
        for event in events {
            let (revision, is_last) = (event.revision, event.ends_revision);
            self.revision = revision.saturating_add(is_last.into());
            self.partial.push(event);
            if is_last {
                complete.push(Revision { revision, events: std::mem::take(&mut self.partial) });
            }
        }
        complete
    }
}
