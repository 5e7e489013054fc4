//! A gateway's large reads, fetched as the library fetches them (R34), and the checks of every page.

use super::commands::draw_range;
use super::selective::{draw_selection, is_true_selection};
use super::state::OpenFetch;
use super::watch::FIRST_CHANGE;
use crate::checks::store::Model;
use crate::checks::{Invariant, Situation};
use crate::world::World;
use pbft_message::{ClientMessage, Fetch, FetchAnswer, ReplicaId, codec};
use pbft_protocol::session::{FetchPlan, FetchTally, Fetched};
use pbft_services::kv::{
    Cursor, Event, EventsQuestion, FetchQuestion, KeyRange, Range, RangeEvents, RangeResult, RightsVersion, Wait, WatchQuestion,
};
use std::time::Duration;

const REPEAT_INTERVAL: Duration = Duration::from_secs(2);

impl World {
    pub(super) fn tend_lister(&mut self, id: u32) {
        let epoch = self.clients[id as usize].session.chain().epoch();
        let may_start = self.gateways.are_active(self.now);
        let open = &mut self.gateways.gateways[id as usize].lister.open;
        open.take_if(|open| open.epoch != epoch);
        match open {
            Some(open) if open.due <= self.now => {
                open.due = self.now + REPEAT_INTERVAL;
                self.send_fetch(id, true);
            }
            None if may_start && self.rng.percent(15) => {
                let question = self.draw_question();
                self.start_fetch(id, question);
            }
            _ => {}
        }
    }

    /// Prefers the newest revision that a pin could give, which replicas may still lack, and the oldest, which they may soon lose.
    fn draw_question(&mut self) -> FetchQuestion {
        let model = &self.history.reference.store.model;
        let recent = model.revision().saturating_sub(self.rng.below(12));
        let revision = self.rng.pick(&[model.revision(), recent, model.floor().compacted]).max(1);
        let keys = if self.rng.percent(50) { KeyRange::prefix(self.rng.pick(&["", "data/"])) } else { draw_range(&mut self.rng) };
        if self.rng.percent(70) {
            return FetchQuestion::Range(None, Range { revision, limit: self.rng.pick(&[0, 2, 5]), ..Range::new(keys) });
        }
        let from = Cursor { revision: revision.max(FIRST_CHANGE), index: 0 };
        if self.rng.percent(50) {
            let selection = draw_selection(&mut self.rng);
            let question = WatchQuestion { selection, from, rights: RightsVersion::default(), wait: Wait::No, is_first: false };
            return FetchQuestion::Watched(question, model.revision() + 1);
        }
        let compacted = model.floor_of(&keys).compacted;
        FetchQuestion::Events(EventsQuestion { keys, from, end: model.revision() + 1, compacted, rights: RightsVersion::default() })
    }

    fn start_fetch(&mut self, id: u32, question: FetchQuestion) {
        self.gateways.last_query += 1;
        let head = self.clients[id as usize].session.chain().head();
        let lister = &mut self.gateways.gateways[id as usize].lister;
        let plan = lister.sources.plan(head.amended());
        lister.open = Some(OpenFetch {
            query: self.gateways.last_query,
            epoch: head.epoch(),
            question,
            tally: FetchTally::new(head.amended()),
            began: self.now,
            due: self.now + plan.patience,
            plan,
        });
        self.send_fetch(id, false);
    }

    fn send_fetch(&mut self, id: u32, with_reserves: bool) {
        let Some(open) = &self.gateways.gateways[id as usize].lister.open else { return };
        let fetch = Fetch { query: open.query, question: open.question.encode().into(), digest_only: false };
        let FetchPlan { source, witnesses, reserves, .. } = open.plan.clone();
        for replica in reserves.into_iter().filter(|_| with_reserves).chain([source]) {
            self.send_to_replica(id, replica, &ClientMessage::Fetch(fetch.clone()));
        }
        for replica in witnesses {
            self.send_to_replica(id, replica, &ClientMessage::Fetch(Fetch { digest_only: true, ..fetch.clone() }));
        }
    }

    pub(in crate::clients) fn on_fetched(&mut self, id: u32, from: ReplicaId, query: u64, answer: FetchAnswer) {
        let epoch = self.clients[id as usize].session.chain().epoch();
        let Some(lister) = self.gateways.gateways.get_mut(id as usize).map(|gateway| &mut gateway.lister) else { return };
        let Some(open) = lister.open.as_mut().filter(|open| open.query == query && open.epoch == epoch) else { return };
        let Some(outcome) = open.tally.add(from, answer) else { return };
        let OpenFetch { question, plan, began, .. } = lister.open.take().expect("the fetch is open");
        let Fetched::Page { page, vouchers } = outcome else { return self.check_decline(&question) };
        lister.sources.record(&plan, vouchers, self.now - began);
        let model = &self.history.reference.store.model;
        let next = match question.clone() {
            FetchQuestion::Range(_, range) => {
                codec::decode(&page).ok().filter(|page| is_true_page(model, &range, page)).map(|page| next_range(range, &page))
            }
            FetchQuestion::Events(asked) => {
                codec::decode(&page).ok().filter(|page| are_true_events(model, &asked, page)).map(|page| next_events(asked, &page))
            }
            FetchQuestion::Watched(asked, _) => {
                codec::decode(&page).is_ok_and(|page| is_true_selection(model, &asked, page)).then_some(None)
            }
            other => unreachable!("no gateway asks {other:?}"),
        };
        self.verdict
            .expect(next.is_some(), Invariant::ReadsAreFresh, || format!("gateway {id} accepts a false page for {question:?}"));
        if let Some(next) = next.flatten().filter(|_| self.gateways.are_active(self.now)) {
            self.situations.reach(Situation::LaterPageFetched);
            self.start_fetch(id, next);
        }
    }

    /// No liar can force a read onto the ordered path.
    fn check_decline(&self, question: &FetchQuestion) {
        let model = &self.history.reference.store.model;
        let is_compacted = match question {
            FetchQuestion::Range(_, range) => range.revision < model.floor_of(&range.keys).compacted,
            FetchQuestion::Events(asked) => asked.from.revision <= model.floor_of(&asked.keys).compacted,
            FetchQuestion::Watched(asked, _) => asked.from.revision <= model.floor().compacted,
            other => unreachable!("no gateway asks {other:?}"),
        };
        // A lagging replica may still run version 1.
        let may_lack_history = self.plan.activities.store.version < 2;
        self.verdict.expect(is_compacted || may_lack_history, Invariant::ReadsAreFresh, || format!("{question:?} is declined"));
    }
}

fn is_true_page(model: &Model, range: &Range, page: &RangeResult) -> bool {
    let all = model.entries(&range.keys, range.revision);
    let wanted = &all[range.offset as usize..];
    let more = wanted.len() > page.entries.len();
    let count = if range.offset == 0 { all.len() as u64 } else { 0 };
    let is_partial = more && page.entries.len() as u64 != range.limit;
    wanted.starts_with(&page.entries) && *page == RangeResult { revision: range.revision, count, more, is_partial, ..page.clone() }
}

/// Goes on after the limit too, as Kubernetes does. Each such page has a count of its own.
fn next_range(range: Range, page: &RangeResult) -> Option<FetchQuestion> {
    let mut next = range.after(page);
    if !page.is_partial {
        next.keys.start = [&*next.keys.start, &[0]].concat().into();
        next.offset = 0;
        next.limit = 4;
    }
    page.more.then_some(FetchQuestion::Range(None, next))
}

fn are_true_events(model: &Model, asked: &EventsQuestion, page: &RangeEvents) -> bool {
    let mut expected = Vec::new();
    for revision in asked.from.revision..asked.end {
        for (index, event) in (0..).zip(model.events(revision)) {
            if (asked.from..page.next).contains(&Cursor { revision, index }) && asked.keys.contains(&event.key) {
                let previous = event.previous.clone().filter(|_| revision > asked.compacted);
                expected.push(Event { ends_revision: false, previous, ..event.clone() });
            }
        }
    }
    page.events == expected && page.next <= Cursor { revision: asked.end, index: 0 }
}

fn next_events(asked: EventsQuestion, page: &RangeEvents) -> Option<FetchQuestion> {
    (page.next.revision < asked.end).then_some(FetchQuestion::Events(EventsQuestion { from: page.next, ..asked }))
}
