//! Checks what one correct replica reveals without ordering. A hostile client needs no quorum to believe it.

use super::commands::{draw_login, keys};
use crate::checks::store::access::{Access, Keys, key_bit};
use crate::checks::{Invariant, Situation};
use crate::genesis::client_entry;
use crate::world::World;
use crate::world::process::Running;
use pbft_crypto::seeded::Rng;
use pbft_message::{Blobs, ClientEntry, Read, codec};
use pbft_protocol::service::FetchStep;
use pbft_replica::{ArrivedRead, Reads};
use pbft_services::kv::{
    Action, Command, Cursor, EventPage, FetchQuestion, Interval, Invocation, KeyRange, Operation, Query, Range, RightsVersion,
    Selection, Wait, WatchAnswer, WatchQuestion,
};

impl World {
    pub(super) fn probe_a_replica(&mut self, id: u32) {
        let mut rng = Rng::new(self.rng.next_u64());
        let Some(running) = rng.choose(&self.processes).filter(|node| node.correct).and_then(|node| node.running.as_ref()) else {
            return;
        };
        let Some(access) = self.history.reference.access_at(running.execution.executed()) else { return };
        let (client, other) = (client_entry(id), client_entry(rng.below(self.plan.clients.into()) as u32));
        let may_inspect = running.execution.may_inspect(client.transport_key, other.signing_key);
        self.verdict.expect(may_inspect == (access.revision == 0 || client == other), Invariant::RightsHold, || {
            format!("whether client {id} may see the results of {} is {may_inspect}", other.signing_key)
        });
        self.probe_read(&mut rng, (running, access), &client);
        self.probe_events(&mut rng, (running, access), &client);
    }

    fn probe_read(&self, rng: &mut Rng, (running, access): (&Running, &Access), client: &ClientEntry) {
        let Some(barrier) = running.replica.read_barrier() else { return };
        let (range, login) = (keys(rng), draw_login(rng, access, client.signing_key).filter(|_| rng.percent(60)));
        let (KeyRange { start, end }, action) = (range.clone(), Action::Range(Range::new(range)));
        let is_allowed =
            access.sender(client.signing_key, login.as_ref()).is_some_and(|sender| sender.keys.includes(Keys::of_action(&action)));
        let revision = self.history.reference.revision_at(running.execution.executed()).unwrap_or(1);
        let keys = KeyRange { start: start.clone(), end: end.clone() };
        let question = FetchQuestion::Range(login.clone(), Range { revision, ..Range::new(keys) });
        let step = running.execution.fetch_from(client.transport_key, &question.encode(), &mut None);
        self.verdict.expect(is_allowed || matches!(step, FetchStep::Declined | FetchStep::Behind), Invariant::RightsHold, || {
            format!("client {} fetches {question:?} without the right", client.signing_key)
        });
        let operation = if login.is_some() {
            Invocation { login: login.clone(), command: Command::Action(action) }.encode()
        } else {
            Operation::range(start, end, 0).encode()
        };
        let (read, mut reads) =
            (Read { nonce: 0, client: client.signing_key, operations: Blobs::new(&[operation]) }, Reads::default());
        reads.push(self.now, (), ArrivedRead { read, peer: client.transport_key, barrier });
        // There is no answer while the replica is behind its barrier, or if it finds a damaged chunk.
        let has_result = reads.poll(self.now, &running.execution).is_some_and(|((), answer)| !answer.results.is_empty());
        self.verdict.expect(is_allowed || !has_result, Invariant::RightsHold, || {
            format!("client {} with {login:?} reads without the right", client.signing_key)
        });
    }

    fn probe_events(&self, rng: &mut Rng, (running, access): (&Running, &Access), client: &ClientEntry) {
        let (model, (account, bound)) = (&self.history.reference.store.model, access.member(client.signing_key));
        let cursor = Cursor { revision: model.revision().saturating_sub(rng.below(20)).max(2), index: 0 };
        let ask = |query: Query| running.execution.query_from(client.transport_key, &query.encode(), &mut 0);
        let page = |query: Query| ask(query).and_then(|answer| codec::decode::<EventPage>(&answer).ok());
        let version = RightsVersion { policy: access.revision, users: access.accounts[account].changes };
        for other in
            [RightsVersion { policy: version.policy ^ 1, ..version }, RightsVersion { users: version.users ^ 1, ..version }]
        {
            self.verdict.expect(page(Query::EventsUnder(cursor, other)).is_none(), Invariant::RightsHold, || {
                format!("a replica at {version:?} selects events for {other:?}")
            });
        }
        let without_login = access.sender(client.signing_key, None).map_or(0, |sender| sender.keys.read);
        let of_feed = if bound.is_some() { without_login } else { access.accounts[account].keys.read };
        let selection = Selection::of([(Interval::prefix(""), true)]);
        let question = WatchQuestion { selection, from: cursor, rights: version, wait: Wait::No, is_first: false };
        let answer = running.execution.query_from(client.transport_key, &question.encode(), &mut 0).unwrap_or_default();
        if let Ok(WatchAnswer::Page(page)) = codec::decode(&answer) {
            let hidden = page.events.iter().find(|placed| key_bit(&placed.event.key) & of_feed == 0);
            self.verdict.expect(hidden.is_none(), Invariant::RightsHold, || format!("a watch without the right gets {hidden:?}"));
        }
        for (query, readable) in [(Query::Events(cursor), without_login), (Query::EventsUnder(cursor, version), of_feed)] {
            let Some(EventPage::Events(events)) = page(query) else { continue };
            for (found, real) in events.iter().zip((cursor.revision..=model.revision()).flat_map(|revision| model.events(revision)))
            {
                self.situations.reach_if(found.is_placeholder(), Situation::EventHidden);
                let is_right = match key_bit(&real.key) & readable {
                    0 => found.is_placeholder() && found.entry.is_none() && found.previous.is_none(),
                    _ => (&found.key, &found.entry) == (&real.key, &real.entry),
                };
                let is_in_place = (found.revision, found.ends_revision) == (real.revision, real.ends_revision);
                self.verdict
                    .expect(is_right && is_in_place, Invariant::RightsHold, || format!("{query:?} gave {found:?} for {real:?}"));
            }
        }
    }
}
