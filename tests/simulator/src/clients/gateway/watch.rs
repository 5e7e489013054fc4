//! A gateway's feed of all keys, polled as released clients poll it (R26), and the checks of all that it delivers.

use crate::checks::store::Model;
use crate::checks::{Invariant, Situation, Situations, Verdict};
use pbft_message::{Epoch, Genesis, ReplicaId};
use pbft_services::kv::{Cursor, Event, EventPage, Revision, RevisionAssembler, agreed_page};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first revision with events.
pub const FIRST_CHANGE: u64 = 2;

pub struct Watch {
    assembler: RevisionAssembler,
    /// The revision that must be delivered next, counted without the assembler.
    pub next: u64,
    /// The revision at which the watch started, or resumed after a compaction.
    pub start: u64,
    /// The time of the next query.
    pub poll_at: Duration,
    poll: Option<Poll>,
}

/// A query and its answers so far.
struct Poll {
    id: u64,
    epoch: Epoch,
    pages: BTreeMap<ReplicaId, EventPage>,
}

impl Watch {
    pub const fn new(start: u64, poll_at: Duration) -> Self {
        Self { assembler: RevisionAssembler::new(start), next: start, start, poll_at, poll: None }
    }

    /// Begins a query that is repeated at `repeat_at` if it has no answer by then. Returns the position to ask for.
    pub fn begin_poll(&mut self, repeat_at: Duration, id: u64, epoch: Epoch) -> Cursor {
        (self.poll, self.poll_at) = (Some(Poll { id, epoch, pages: BTreeMap::new() }), repeat_at);
        self.assembler.cursor()
    }

    /// Whether an answer belongs to the current query. Thresholds and replica ids hold only within its epoch.
    pub fn awaits(&self, id: u64, epoch: Epoch) -> bool {
        self.poll.as_ref().is_some_and(|poll| (poll.id, poll.epoch) == (id, epoch))
    }

    /// Adds a replica's answer, and returns the revisions that it completes.
    pub fn on_page(
        &mut self,
        (from, page): (ReplicaId, EventPage),
        members: &Genesis,
        model: &Model,
        (verdict, situations): (&Verdict, &Situations),
    ) -> Vec<Revision> {
        let (cursor, Some(poll)) = (self.assembler.cursor(), &mut self.poll) else { return Vec::new() };
        if let EventPage::Events(events) = &page {
            situations.reach_if(events.iter().any(|event| is_invented(event, model)), Situation::FalseEvents);
        }
        if !page.can_answer(cursor) {
            return Vec::new();
        }
        poll.pages.entry(from).or_insert(page);
        let pages: Vec<EventPage> = poll.pages.values().cloned().collect();
        let Some(agreed) = agreed_page(&pages, members.weak_quorum()) else { return Vec::new() };
        (self.poll, self.poll_at) = (None, Duration::ZERO);
        match agreed {
            EventPage::Events(events) => {
                let revisions = self.assembler.extend(events);
                situations.reach_if(self.assembler.cursor().index > 0, Situation::WatchWithinRevision);
                revisions.iter().for_each(|revision| self.deliver(revision, model, verdict));
                revisions
            }
            EventPage::Compacted { oldest } => {
                situations.reach(Situation::WatchCompacted);
                verdict.expect(self.next < oldest && oldest <= model.floor().oldest_event, Invariant::WatchesAreExact, || {
                    format!(
                        "a watch at {} was told that the history starts at {oldest}, not {}",
                        self.next,
                        model.floor().oldest_event
                    )
                });
                *self = Self::new(oldest, Duration::ZERO);
                Vec::new()
            }
        }
    }

    fn deliver(&mut self, Revision { revision, events }: &Revision, model: &Model, verdict: &Verdict) {
        let (next, expected) = (self.next, model.events(self.next));
        self.next += 1;
        let is_exact = events.len() == expected.len() && events.iter().zip(expected).all(|(one, other)| is_same(one, other, model));
        verdict.expect(*revision == next && is_exact, Invariant::WatchesAreExact, || {
            format!("a watch at {next} delivered {events:?} instead of {expected:?}")
        });
    }
}

/// Whether `found` is the `expected` event. A compaction at its revision may have removed the replaced entry.
pub fn is_same(found: &Event, expected: &Event, model: &Model) -> bool {
    found == expected || (found.revision <= model.floor().compacted && *found == Event { previous: None, ..expected.clone() })
}

fn is_invented(event: &Event, model: &Model) -> bool {
    event.revision <= model.revision() && !model.events(event.revision).iter().any(|real| is_same(event, real, model))
}
