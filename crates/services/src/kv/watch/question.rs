//! A watch's question and its answers.

use super::Selection;
use crate::kv::{Cursor, Event, Revision, RightsVersion};
use pbft_message::codec;
use serde::{Deserialize, Serialize};

/// The start of an encoded question. No [`Query`](crate::kv::Query) has it, so a replica can tell the two apart.
const TAG: &[u8] = b"watch";

/// Asks for the selected events that the client may read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchQuestion {
    /// The keys.
    pub selection: Selection,
    /// The position among the events of all keys.
    pub from: Cursor,
    /// The version of the rights for which the client has checked its watchers (R28).
    pub rights: RightsVersion,
    /// The condition for an answer.
    pub wait: Wait,
    /// Whether this starts a watch. As in etcd, none starts at a compacted revision, even if its keys have lost no event.
    pub is_first: bool,
}

/// The condition on which a replica answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// It answers at once.
    No,
    /// It has reached the revision of the question.
    ForRevision,
    /// It has a selected event.
    ForEvent,
}

/// One replica's answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchAnswer {
    /// The next events.
    Page(WatchPage),
    /// Selected events may be lost.
    Compacted {
        /// The oldest revision from which all are available.
        oldest: u64,
        /// Whether the replica would say so for each selected key alone.
        is_total: bool,
    },
    /// The client's rights have a later version.
    RightsChanged,
}

/// All selected events from the position of a question to before `next`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchPage {
    /// The events, without their marks for the end of a revision.
    pub events: Vec<PlacedEvent>,
    /// The position from which to go on. It may be within a revision.
    pub next: Cursor,
    /// The store's revision, if a limit has ended the page before it. A fetched page has none.
    pub more_through: Option<u64>,
}

/// An event, and its place among all events of its revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedEvent {
    /// The number of the revision's events that come before it, selected or not.
    pub index: u64,
    /// The event.
    pub event: Event,
}

impl PlacedEvent {
    pub(super) const fn at(&self) -> Cursor {
        Cursor { revision: self.event.revision, index: self.index }
    }
}

impl WatchQuestion {
    /// The canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        [TAG, &codec::encode(self)].concat()
    }

    /// Reads the bytes of [`encode`](Self::encode).
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(TAG)?).ok()
    }
}

/// Assembles whole revisions from accepted pages.
#[derive(Clone, Debug)]
pub struct PageAssembler {
    next: Cursor,
    /// The events of the revision of `next` so far.
    partial: Vec<Event>,
}

impl PageAssembler {
    /// Starts at `revision`.
    pub const fn new(revision: u64) -> Self {
        Self { next: Cursor::start_of(revision), partial: Vec::new() }
    }

    /// The position from which to ask for events.
    pub const fn cursor(&self) -> Cursor {
        self.next
    }

    /// Adds the page that starts at the cursor. Returns the revisions with events that it completes.
    pub fn extend(&mut self, page: WatchPage) -> Vec<Revision> {
        let mut complete = Vec::new();
        let mut events = page.events.into_iter();
        while let Some(PlacedEvent { event, .. }) = events.next() {
            complete.extend(self.finish_before(event.revision));
            if self.partial.is_empty() {
                // Events are large, so a growing vector would copy much and leave much unused.
                let others = events.as_slice().iter().take_while(|next| next.event.revision == event.revision).count();
                self.partial.reserve_exact(others.saturating_add(1));
            }
            self.partial.push(event);
        }
        complete.extend(self.finish_before(page.next.revision));
        self.next = page.next;
        complete
    }

    fn finish_before(&mut self, revision: u64) -> Option<Revision> {
        let last = self.partial.last_mut().filter(|last| last.revision < revision)?;
        last.ends_revision = true;
        Some(Revision { revision: last.revision, events: std::mem::take(&mut self.partial) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_within_one_page_has_no_spare_room() {
        let placed = |(revision, index)| {
            let event = Event { revision, key: b"a".as_slice().into(), entry: None, previous: None, ends_revision: false };
            PlacedEvent { index, event }
        };
        let events = [(2, 0), (3, 0), (3, 1), (3, 2), (4, 0)].map(placed).into();
        let revisions = PageAssembler::new(2).extend(WatchPage { events, next: Cursor::start_of(5), more_through: None });
        let sizes: Vec<_> = revisions.iter().map(|revision| (revision.events.len(), revision.events.capacity())).collect();
        assert_eq!(sizes, [(1, 1), (3, 3), (1, 1)]);
    }
}
