//! Clients that act as gateways: they send random commands, follow the store's events and contend for locks (R25, R26).

mod commands;
mod contender;
mod lister;
mod selective;
pub(super) mod state;
mod watch;

pub(super) use commands::draw_range;
pub use commands::{Latest, SentCommand, draw as draw_gateway_command};
pub use state::Gateways;

use super::Purpose;
use crate::checks::{Invariant, Situation};
use crate::world::World;
use contender::{Contender, Phase};
use pbft_message::{Blob, ClientMessage, ReplicaId, codec};
use pbft_services::kv::{Command, Query, Response};
use state::Gateway;
use std::collections::BTreeSet;
use std::time::Duration;
use watch::{FIRST_CHANGE, Watch};

/// The prefixes of the locks. Each gateway has one contender for each.
const LOCKS: [&str; 2] = ["lock/a/", "lock/b/"];
/// A gateway sends no random command while it has this many in flight.
const MAX_IN_FLIGHT: usize = 4;

impl World {
    pub(super) fn tend_gateways(&mut self) {
        self.expect_exclusion();
        for id in 0..self.gateways.gateways.len() as u32 {
            if self.clients[id as usize].session.chain().head().service_version() < 2 {
                continue;
            }
            self.tend_watches(id);
            self.tend_selective_watch(id);
            self.tend_lister(id);
            if self.gateways.are_active(self.now) {
                self.tend_contenders(id);
                self.send_random_command(id);
            }
        }
    }

    /// Checks that no two contenders rely on one lock at the same instant, each going by its own acknowledged renewals.
    fn expect_exclusion(&self) {
        let skew = Duration::from_micros(self.latest_clock().saturating_sub(self.client_clock()));
        let contenders = self.gateways.gateways.iter().flat_map(|gateway| &gateway.contenders);
        let mut held = BTreeSet::new();
        for holder in contenders.filter(|contender| contender.phase == Phase::Hold && self.now + skew < contender.lease_ends_at) {
            self.verdict
                .expect(held.insert(holder.lock), Invariant::LocksExclude, || format!("two contenders hold {}", holder.lock));
        }
    }

    fn tend_watches(&mut self, id: u32) {
        let (is_active, gateway) = (self.gateways.are_active(self.now), &mut self.gateways.gateways[id as usize]);
        if is_active && self.rng.percent(2) {
            let start = (gateway.revision + 5).saturating_sub(self.rng.below(60)).max(FIRST_CHANGE);
            gateway.wanderer = Watch::new(start, self.now + self.rng.micros(0, 500_000));
        }
        let repeat_at = self.now + Duration::from_millis(if self.network.is_slow() { 2000 } else { 500 });
        let (epoch, mut queries) = (self.clients[id as usize].session.chain().epoch(), Vec::new());
        for watch in [&mut gateway.feed, &mut gateway.wanderer].into_iter().filter(|watch| watch.poll_at <= self.now) {
            self.gateways.last_query += 1;
            let query = self.gateways.last_query;
            let question = Query::Events(watch.begin_poll(repeat_at, query, epoch)).encode().into();
            queries.push(ClientMessage::ServiceQuery { query, question });
        }
        queries.iter().for_each(|query| self.send_to_all(id, query));
    }

    /// Handles a replica's answer to the query of a watch.
    pub(super) fn on_page(&mut self, id: u32, from: ReplicaId, query: u64, answer: &[u8]) {
        self.on_selected_page(id, from, query, answer);
        let Some(Gateway { feed, wanderer, deleted, .. }) = self.gateways.gateways.get_mut(id as usize) else { return };
        let head = self.clients[id as usize].session.chain().head();
        let is_for_feed = feed.awaits(query, head.epoch());
        let watch = if is_for_feed { feed } else { wanderer };
        let (true, Ok(page)) = (watch.awaits(query, head.epoch()), codec::decode(answer)) else { return };
        let model = &self.history.reference.store.model;
        let revisions = watch.on_page((from, page), head.amended(), model, (&self.verdict, &self.situations));
        let events = revisions.into_iter().flat_map(|revision| revision.events);
        deleted.extend(events.filter(|event| is_for_feed && event.entry.is_none()).map(|event| event.key));
    }

    fn tend_contenders(&mut self, id: u32) {
        let (now, clock) = (self.now, self.client_clock());
        let Gateway { contenders, in_flight, feed, deleted, .. } = &mut self.gateways.gateways[id as usize];
        contenders.retain(|contender| !contender.is_over(now));
        for lock in LOCKS {
            if contenders.iter().all(|contender| contender.lock != lock) {
                self.gateways.last_lease += 1;
                contenders.push(Contender::new(now, lock, self.gateways.last_lease, &mut self.rng));
            }
        }
        let mut due = Vec::new();
        for contender in contenders {
            // After a compaction, the feed may have skipped the deletion.
            if matches!(&contender.phase, Phase::AwaitDeletion(key, seen) if deleted.contains(key) || feed.start > *seen + 1) {
                contender.phase = Phase::FindStanding;
            }
            for command in contender.renewal(now, clock).into_iter().chain(contender.step(now, clock)) {
                let is_renewal = matches!(command, Command::Grant { .. } | Command::Renew { .. });
                if !in_flight.iter().any(|sent| (sent.contender, sent.is_renewal) == (Some(contender.lease), is_renewal)) {
                    due.push((command, SentCommand { at: now, contender: Some(contender.lease), is_renewal }));
                }
            }
        }
        due.into_iter().for_each(|(command, sent)| self.send_command(id, &command, sent));
    }

    fn send_random_command(&mut self, id: u32) {
        let gateway = &self.gateways.gateways[id as usize];
        if gateway.in_flight.len() < MAX_IN_FLIGHT && self.rng.percent(20) {
            let (compacted, last_lease) = (self.history.reference.store.model.floor().compacted, self.gateways.last_lease);
            let latest = Latest { revision: gateway.revision, compacted, last_lease, clock: self.client_clock() };
            let command = commands::draw(&mut self.rng, &latest);
            self.send_command(id, &command, SentCommand { at: self.now, contender: None, is_renewal: false });
        }
    }

    fn send_command(&mut self, id: u32, command: &Command, sent: SentCommand) {
        self.trace.note(self.now, || format!("gateway {id} sends {command:?}"));
        self.gateways.gateways[id as usize].in_flight.push(sent.clone());
        self.call(id, command.encode().into(), Purpose::Gateway(sent));
    }

    /// Handles the end of a command. Without a result, its outcome is unknown and its contender gives up.
    pub(super) fn complete_command(&mut self, id: u32, sent: &SentCommand, result: Option<&Blob>) {
        let gateway = &mut self.gateways.gateways[id as usize];
        let position = gateway.in_flight.iter().position(|other| other == sent).expect("only commands in flight complete");
        gateway.in_flight.remove(position);
        let result = result.map(|result| Response::decode(result));
        self.trace.note(self.now, || format!("gateway {id} accepts {result:?}"));
        gateway.revision = result.iter().flatten().map(|response| response.revision).fold(gateway.revision, u64::max);
        let Some(contender) = gateway.contenders.iter_mut().find(|one| Some(one.lease) == sent.contender) else { return };
        let Some(result) = result else { return contender.phase = Phase::Ended };
        if contender.repeats_after(self.now, sent, &result) {
            return;
        }
        if sent.is_renewal {
            return contender.on_renewal(sent.at, &result, &mut self.rng);
        }
        let was_holding = contender.phase == Phase::Hold;
        if let Some(revision) = contender.on_step(self.now, result, &mut self.rng) {
            self.situations.reach_if(was_holding, Situation::FencedWrite);
            self.situations.reach_if(contender.has_waited, Situation::LockHandedOver);
            let (history, model) = (self.gateways.locks.entry(contender.lock).or_default(), &self.history.reference.store.model);
            history.held(contender.lock, revision, contender.ticket.token, model, &self.verdict);
        }
    }
}
