//! A gateway's feed of events, polled as `pbft-kv` polls it (R26), and the checks of all that it delivers.

use super::coverage::Coverage;
use super::model::Model;
use super::property::{Breach, Property};
use pbft_message::{Epoch, Genesis, ReplicaId};
use pbft_services::kv::{Cursor, Event, EventPage, Revision, RevisionAssembler, agreed_page};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which an unanswered query is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);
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
    id: u32,
    epoch: Epoch,
    pages: BTreeMap<ReplicaId, EventPage>,
}

impl Watch {
    pub const fn new(start: u64, poll_at: Duration) -> Self {
        Self { assembler: RevisionAssembler::new(start), next: start, start, poll_at, poll: None }
    }

    /// Begins a query, and returns the position to ask for.
    pub fn begin_poll(&mut self, now: Duration, id: u32, epoch: Epoch) -> Cursor {
        (self.poll, self.poll_at) = (Some(Poll { id, epoch, pages: BTreeMap::new() }), now + REPEAT_INTERVAL);
        self.assembler.cursor()
    }

    /// Whether an answer belongs to the current query. Thresholds and replica ids hold only within its epoch.
    pub fn awaits(&self, id: u32, epoch: Epoch) -> bool {
        self.poll.as_ref().is_some_and(|poll| (poll.id, poll.epoch) == (id, epoch))
    }

    /// Adds a replica's answer, and returns the revisions that it completes.
    pub fn on_page(
        &mut self,
        (from, page): (ReplicaId, EventPage),
        members: &Genesis,
        model: &Model,
        coverage: &mut Coverage,
    ) -> Result<Vec<Revision>, Breach> {
        let (cursor, Some(poll)) = (self.assembler.cursor(), &mut self.poll) else { return Ok(Vec::new()) };
        if let EventPage::Events(events) = &page {
            coverage.false_pages += u64::from(events.iter().any(|event| is_invented(event, model)));
        }
        if !page.can_answer(cursor) {
            return Ok(Vec::new());
        }
        poll.pages.entry(from).or_insert(page);
        let pages: Vec<EventPage> = poll.pages.values().cloned().collect();
        let Some(agreed) = agreed_page(&pages, members.weak_quorum()) else { return Ok(Vec::new()) };
        (self.poll, self.poll_at) = (None, Duration::ZERO);
        match agreed {
            EventPage::Events(events) => {
                let revisions = self.assembler.extend(events);
                coverage.split_revisions += u64::from(self.assembler.cursor().index > 0);
                coverage.events += revisions.iter().map(|revision| revision.events.len() as u64).sum::<u64>();
                revisions.iter().try_for_each(|revision| self.deliver(revision, model)).map(|()| revisions)
            }
            EventPage::Compacted { oldest } => {
                let (next, compacted) = (self.next, model.compacted);
                coverage.compacted_watches += 1;
                *self = Self::new(oldest, Duration::ZERO);
                let detail = || format!("a watch at {next} was told that the history starts at {oldest}; it starts at {compacted}");
                Property::Watch.expect(next < oldest && oldest <= compacted, detail).map(|()| Vec::new())
            }
        }
    }

    fn deliver(&mut self, Revision { revision, events }: &Revision, model: &Model) -> Result<(), Breach> {
        let (next, expected) = (self.next, model.events(self.next));
        self.next += 1;
        let is_exact = events.len() == expected.len() && events.iter().zip(expected).all(|(one, other)| is_same(one, other, model));
        Property::Watch
            .expect(*revision == next && is_exact, || format!("a watch at {next} delivered {events:?} instead of {expected:?}"))
    }
}

/// Whether `found` is the `expected` event. A compaction at its revision may have removed the replaced entry.
fn is_same(found: &Event, expected: &Event, model: &Model) -> bool {
    found == expected || (found.revision <= model.compacted && *found == Event { previous: None, ..expected.clone() })
}

fn is_invented(event: &Event, model: &Model) -> bool {
    event.revision <= model.revision() && !model.events(event.revision).iter().any(|real| is_same(event, real, model))
}
