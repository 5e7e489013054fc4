//! The clients: they follow the chain, and carry requests and queries for the workload and the operators.

use super::checks::Situation;
use super::reads::OpenRead;
use super::receipts::AwaitedReceipt;
use super::workload::Workload;
use super::world::{Event, World};
use crate::checks::Invariant;
use crate::genesis::client_key;
use crate::world::process::WALL_AT_START;
use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Blob, ClientMessage, ClusterOperation, ReadAnswer, ReplicaMessage, Timestamp};
use pbft_protocol::session::{Completed, Session};
use std::collections::BTreeMap;
use std::time::Duration;

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub enum Sent {
    /// A request of the workload.
    Operation,
    /// A valid change. It is refused if another comes first.
    Change,
    /// A change that must be refused, with the reason.
    BadChange(&'static str),
}

pub struct Client {
    pub session: Session,
    pub in_flight: BTreeMap<Timestamp, Sent>,
    pub receipt: Option<AwaitedReceipt>,
    pub read: Option<OpenRead>,
    pub reads_sent: u64,
    pub has_read_when_healed: bool,
    /// The number of its changes that took effect.
    pub applied: u64,
    /// The lead of its wall clock over simulated time.
    pub clock_offset: Duration,
}

impl Client {
    pub fn new(id: u32, authenticator: &Authenticator) -> Self {
        let session = Session::new(authenticator.clone(), client_key(id));
        Self {
            session,
            in_flight: BTreeMap::new(),
            receipt: None,
            read: None,
            reads_sent: 0,
            has_read_when_healed: false,
            applied: 0,
            clock_offset: Duration::ZERO,
        }
    }
}

impl<W: Workload> World<W> {
    /// Lets each client ask a replica that it knows for hand-offs, and act for the workload.
    pub fn tend_clients(&mut self) {
        for index in 0..self.clients.len() {
            self.follow_chain(index);
            self.ask_for_attestations(index);
            self.tend_reads(index);
            W::tend_client(self, index);
        }
    }

    /// A client's wall clock, in microseconds since 1970.
    pub fn client_clock(&self, index: usize) -> u64 {
        WALL_AT_START + (self.now + self.clients[index].clock_offset).as_micros() as u64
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
            self.discard_attestations(index);
            self.drain_client(index);
        }
    }

    /// Sends a request of the workload, if the client has room for one.
    pub fn send_request(&mut self, index: usize, operation: Vec<u8>) -> Option<Timestamp> {
        let timestamp = self.submit(index, operation, Sent::Operation)?;
        self.order_receipt(index, timestamp);
        Some(timestamp)
    }

    pub(super) fn submit(&mut self, index: usize, operation: Vec<u8>, sent: Sent) -> Option<Timestamp> {
        let (wall, client) = (self.client_clock(index), &mut self.clients[index]);
        let timestamp = client.session.submit(self.now, wall, vec![Blob::from(operation)]).ok()?;
        client.in_flight.insert(timestamp, sent);
        self.drain_client(index);
        Some(timestamp)
    }

    /// Sends a service query to every replica that the client knows (R26).
    pub fn send_query(&mut self, client: usize, query: u32, question: &[u8]) {
        // The id's upper half stands for the connection, on which the daemon would answer.
        let query = (client as u64) << 32 | u64::from(query);
        for replica in self.clients[client].session.chain().head().amended().replicas.clone() {
            self.transmit(Event::Query { to: replica.signing_key, client, query, question: question.into() });
        }
    }

    pub fn wake_client(&mut self, index: usize) {
        self.clients[index].session.handle_timeout(self.now);
        self.drain_client(index);
    }

    /// Sends a replica's replies, refusal or answer to their client.
    pub fn answer(&mut self, from: PublicKey, message: ReplicaMessage) {
        let name = match &message {
            ReplicaMessage::Replies(replies) => replies.first().map(|reply| reply.client),
            ReplicaMessage::Refused { client, .. } => Some(*client),
            ReplicaMessage::Attestation { attestation, .. } => Some(attestation.client),
            ReplicaMessage::ServiceAnswer { query, .. } | ReplicaMessage::Read(ReadAnswer { nonce: query, .. }) => {
                Some(self.clients[(query >> 32) as usize].session.client())
            }
            _ => None,
        };
        if let Some(client) = self.clients.iter().position(|client| Some(client.session.client()) == name) {
            self.transmit(Event::Reply { from, client, message: Box::new(message) });
        }
    }

    pub fn on_reply(&mut self, from: PublicKey, index: usize, message: ReplicaMessage) {
        let session = &mut self.clients[index].session;
        let Some(replica) = session.chain().head().replica_with(from) else { return };
        match message {
            ReplicaMessage::ServiceAnswer { query, answer } => W::on_answer(self, index, replica, query as u32, &answer),
            ReplicaMessage::Read(answer) => self.on_read_answer(index, replica, &answer),
            ReplicaMessage::Attestation { attestation, .. } => self.on_attestation(index, attestation),
            message => {
                session.handle_message(self.now, replica, message);
                self.drain_client(index);
            }
        }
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
            Sent::Operation => {
                self.on_accepted(index, &accepted);
                W::on_result(self, index, accepted);
            }
        }
    }
}
