//! A gateway's watch of selected keys, polled as `pbft-kv` polls it (R26), and the checks of all that it accepts.

use super::commands::draw_range;
use super::state::{Poll, SelectiveWatch};
use super::watch::{FIRST_CHANGE, is_same};
use crate::checks::store::Model;
use crate::checks::{Invariant, Situation};
use crate::world::World;
use pbft_crypto::seeded::Rng;
use pbft_message::{ClientMessage, ReplicaId};
use pbft_services::kv::{
    Agreement, Event, Interval, PageAssembler, Revision, RightsVersion, Selection, Wait, WatchAnswer, WatchPage, WatchQuestion,
    WatchTally,
};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

pub fn draw_selection(rng: &mut Rng) -> Selection {
    let broad = rng.percent(40).then(|| (Interval::prefix(rng.pick(&["", "data/", "lock/"])), false));
    let narrow = (0..2).map(|_| ((&draw_range(rng)).into(), rng.percent(50)));
    Selection::of(narrow.chain(broad))
}

impl World {
    pub(super) fn tend_selective_watch(&mut self, id: u32) {
        let is_active = self.gateways.are_active(self.now);
        let watch = &mut self.gateways.gateways[id as usize].selective;
        if is_active && self.rng.percent(3) {
            let start = (watch.position() + 3).saturating_sub(self.rng.below(30)).max(FIRST_CHANGE);
            *watch = SelectiveWatch::new(draw_selection(&mut self.rng), start, self.now + self.rng.micros(0, 300_000));
        }
        if watch.poll_at > self.now {
            return;
        }
        // The library, too, stops waiting for an event when its question has gone unanswered.
        let wait = if is_active && watch.poll.is_none() {
            self.rng.pick(&[Wait::ForEvent, Wait::ForEvent, Wait::No])
        } else {
            Wait::ForRevision
        };
        let from = watch.assembler.cursor();
        let question =
            WatchQuestion { selection: watch.selection.clone(), from, rights: RightsVersion::default(), wait, is_first: false };
        self.gateways.last_query += 1;
        let query = self.gateways.last_query;
        let head = self.clients[id as usize].session.chain().head();
        let tally = WatchTally::new(from, head.amended().weak_quorum(), head.amended().quorum());
        watch.poll = Some(Poll { id: query, epoch: head.epoch(), answered: BTreeSet::new(), tally });
        watch.poll_at = self.now + Duration::from_millis(if self.network.is_slow() { 2000 } else { 500 });
        self.send_to_all(id, &ClientMessage::ServiceQuery { query, question: question.encode().into() });
    }

    /// Takes the first agreement, which is the one that liars influence most.
    pub(super) fn on_selected_page(&mut self, id: u32, from: ReplicaId, query: u64, answer: &[u8]) {
        let epoch = self.clients[id as usize].session.chain().epoch();
        let Some(watch) = self.gateways.gateways.get_mut(id as usize).map(|gateway| &mut gateway.selective) else { return };
        let Some(poll) = watch.poll.as_mut().filter(|poll| poll.id == query && poll.epoch == epoch) else { return };
        if poll.answered.insert(from) {
            poll.tally.add(answer);
        }
        let Some(Agreement::Answer(agreed)) = poll.tally.agreement() else { return };
        watch.poll = None;
        watch.poll_at = Duration::ZERO;

        let model = &self.history.reference.store.model;
        let start = watch.position();
        let is_true = match agreed.clone() {
            WatchAnswer::Page(page) => {
                let is_backlog_real = page.more_through.is_none_or(|last| last <= model.revision());
                let revisions = watch.assembler.extend(page);
                self.situations
                    .reach_if(start < watch.position().min(model.floor().oldest_event), Situation::WatchOutlivesCompaction);
                is_backlog_real && are_exact(model, &watch.selection, start..watch.position(), &revisions)
            }
            WatchAnswer::Compacted { oldest, .. } => {
                watch.assembler = PageAssembler::new(oldest);
                start < oldest && oldest <= model.floor().oldest_event
            }
            WatchAnswer::RightsChanged => false,
        };
        self.verdict.expect(is_true, Invariant::WatchesAreExact, || {
            format!("a watch of {:?} at {start} accepts {agreed:?}", watch.selection)
        });
    }
}

/// Whether a fetched page that starts with a whole revision is true.
pub fn is_true_selection(model: &Model, question: &WatchQuestion, page: WatchPage) -> bool {
    let span = question.from.revision..page.next.revision;
    let revisions = PageAssembler::new(span.start).extend(page);
    are_exact(model, &question.selection, span, &revisions)
}

/// Whether these are all selected events of revisions that exist, each once and in order.
fn are_exact(model: &Model, selection: &Selection, span: Range<u64>, found: &[Revision]) -> bool {
    let exists = span.is_empty() || span.end <= model.revision() + 1;
    let mut found = found.iter().flat_map(|revision| &revision.events);
    let mut expected = span.flat_map(|revision| selected_events(model, selection, revision));
    exists && expected.all(|real| found.next().is_some_and(|event| is_same(event, &real, model))) && found.next().is_none()
}

fn selected_events(model: &Model, selection: &Selection, revision: u64) -> Vec<Event> {
    let mut selected = Revision { revision, events: model.events(revision).to_vec() };
    selected.retain(|event| selection.keys.contains(&event.key));
    for event in selected.events.iter_mut().filter(|event| !selection.with_previous.contains(&event.key)) {
        event.previous = None;
    }
    selected.events
}
