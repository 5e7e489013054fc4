//! The clients: they send increments and changes, follow the chain, and check their results.

use super::checks::Situation;
use super::service::INCREMENT;
use super::world::{Event, World};
use crate::checks::Invariant;
use crate::genesis::client_key;
use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Blob, ClientMessage, ClusterOperation, ReplicaMessage, SequenceNumber, Timestamp, codec};
use pbft_protocol::session::{Completed, Session};
use std::collections::BTreeMap;

/// The requests that each client sends after the faults have stopped.
const FINAL_REQUESTS: u32 = 2;

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub enum Sent {
    /// An increment, with the highest count that any client had seen when it was sent.
    Increment(u64),
    /// A valid change. It is refused if another comes first.
    Change,
    /// A change that must be refused, with the reason.
    BadChange(&'static str),
}

pub struct Client {
    pub session: Session,
    pub in_flight: BTreeMap<Timestamp, Sent>,
    /// The number of its changes that took effect.
    pub applied: u64,
    /// The count, sequence number and service version in each result.
    results: Vec<(u64, SequenceNumber, u32)>,
    final_requests: u32,
}

impl Client {
    pub fn new(id: u32, authenticator: &Authenticator) -> Self {
        let session = Session::new(authenticator.clone(), client_key(id));
        Self { session, in_flight: BTreeMap::new(), applied: 0, results: Vec::new(), final_requests: FINAL_REQUESTS }
    }

    pub fn is_done(&self) -> bool {
        self.in_flight.is_empty() && self.final_requests == 0
    }
}

impl World {
    /// Lets each client ask a replica that it knows for hand-offs, and send increments.
    pub fn tend_clients(&mut self) {
        for index in 0..self.clients.len() {
            self.follow_chain(index);
            let seen = self.clients.iter().flat_map(|client| &client.results).map(|(count, ..)| *count).max().unwrap_or(0);
            let client = &mut self.clients[index];
            let is_final = self.healed && client.final_requests > 0 && client.in_flight.is_empty();
            client.final_requests -= u32::from(is_final);
            if is_final || (!self.healed && index > 0 && self.rng.percent(60)) {
                self.submit(index, INCREMENT.to_vec(), Sent::Increment(seen));
            }
        }
    }

    fn follow_chain(&mut self, index: usize) {
        let known = self.clients[index].session.chain().clone();
        // The last client is often away.
        if !self.healed && index == self.clients.len() - 1 && self.rng.percent(97) {
            return;
        }
        let asked = self.rng.choose(&known.head().amended().replicas).and_then(|entry| self.reachable(entry.signing_key));
        let offered = match asked.and_then(|machine| self.machines[machine].running.as_ref()) {
            _ if self.healed && !self.knows_correct_member(&known, None) => self.checks.chain.hand_offs().to_vec(),
            Some(running) => running.replica.chain().page(known.epoch()),
            None => return,
        };
        if let Some(chain) = known.extend(&offered).ok().filter(|chain| *chain != known) {
            self.checks.adopted(&chain);
            self.clients[index].session.enter_epoch(self.now, chain);
            self.drain_client(index);
        }
    }

    /// Sends a request, if the client has room for one.
    pub fn submit(&mut self, index: usize, operation: Vec<u8>, sent: Sent) {
        let (now, client) = (self.clocks(), &mut self.clients[index]);
        if let Ok(timestamp) = client.session.submit(now.monotonic, now.wall, vec![Blob::from(operation)]) {
            client.in_flight.insert(timestamp, sent);
            self.drain_client(index);
        }
    }

    pub fn wake_client(&mut self, index: usize) {
        self.clients[index].session.handle_timeout(self.now);
        self.drain_client(index);
    }

    /// Sends a replica's replies or refusal to their client.
    pub fn answer(&mut self, from: PublicKey, message: ReplicaMessage) {
        let name = match &message {
            ReplicaMessage::Replies(replies) => replies.first().map(|reply| reply.client),
            ReplicaMessage::Refused { client, .. } => Some(*client),
            _ => None,
        };
        if let Some(client) = self.clients.iter().position(|client| Some(client.session.client()) == name) {
            self.transmit(Event::Reply { from, client, message: Box::new(message) });
        }
    }

    pub fn on_reply(&mut self, from: PublicKey, index: usize, message: ReplicaMessage) {
        let session = &mut self.clients[index].session;
        let Some(replica) = session.chain().head().replica_with(from) else { return };
        session.handle_message(self.now, replica, message);
        self.drain_client(index);
    }

    fn drain_client(&mut self, index: usize) {
        while let Some((replica, ClientMessage::Request(request))) = self.clients[index].session.poll_transmit() {
            let to = self.clients[index].session.chain().head().amended().replicas[replica.0 as usize].signing_key;
            self.transmit(Event::Request { to, request });
        }
        while let Some(completed) = self.clients[index].session.poll_completed() {
            self.complete(index, completed);
        }
    }

    fn complete(&mut self, index: usize, Completed { timestamp, result, .. }: Completed) {
        let sent = self.clients[index].in_flight.remove(&timestamp).expect("only requests in flight complete");
        let accepted = match result {
            Ok(accepted) => accepted,
            Err(error) => {
                return self.checks.expect(false, Invariant::AnswersAreRight, || format!("client {index}, {sent:?}: {error}"));
            }
        };
        let is_done = *accepted.results[0] == *ClusterOperation::DONE;
        self.trace.note(self.now, || format!("client {index} completes {sent:?} at {}", accepted.sequence));
        match sent {
            Sent::Change => self.clients[index].applied += u64::from(is_done),
            Sent::BadChange(reason) => {
                self.checks.reached.insert(Situation::BadChangeRefused);
                self.checks
                    .expect(!is_done, Invariant::CertificatesAreSound, || format!("a change was accepted although {reason}"));
            }
            Sent::Increment(seen) => {
                let (count, version): (u64, u32) = codec::decode(&accepted.results[0]).unwrap_or_default();
                self.checks.expect(count > seen, Invariant::Linearizable, || format!("client {index} got {count} after {seen}"));
                self.clients[index].results.push((count, accepted.sequence, version));
            }
        }
    }

    /// Checks that the increments returned 1, 2, 3 and so on, each under the service version of its epoch.
    pub fn expect_exact_counts(&mut self) {
        let mut results: Vec<_> = self.clients.iter().flat_map(|client| client.results.clone()).collect();
        results.sort_unstable();
        for (expected, (count, sequence, version)) in (1..).zip(results) {
            self.checks
                .expect(count == expected, Invariant::ExecutedOnceInOrder, || format!("increment {expected} returned {count}"));
            let in_effect = self.checks.chain.after(sequence.minus(1)).head().service_version();
            self.checks.expect(version == in_effect, Invariant::AnswersAreRight, || format!("version {version} ran at {sequence}"));
        }
    }
}
