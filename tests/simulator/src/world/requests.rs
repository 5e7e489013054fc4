//! Delivers the requests of clients to replicas, and sends the replicas' answers back.

use crate::checks::Invariant;
use crate::world::World;
use crate::world::event::Event;
use crate::world::link::{Lane, PAYLOAD_BYTES};
use crate::world::network::Endpoint;
use pbft_message::{ClientId, ClientMessage, ReplicaId, ReplicaMessage, Request, RequestRefusal, Signed, Timestamp, codec};
use pbft_protocol::Traffic;
use std::rc::Rc;

impl World {
    /// Sends a client's message to a replica of the epoch that the client knows.
    pub fn send_to_replica(&mut self, client: u32, replica: ReplicaId, message: &ClientMessage) {
        let bytes: Rc<[u8]> = codec::encode(message).into();
        if let ClientMessage::Request(request) = message {
            self.count_payload((request.client, request.timestamp, false), bytes.len());
        }
        for to in self.processes_of(self.clients[client as usize].session.chain(), replica) {
            let arrival = Event::Request { client, to, bytes: bytes.clone() };
            self.carry((Endpoint::Client(client), Endpoint::Process(to)), bytes.len(), || Lane::Votes, arrival);
        }
    }

    /// Sends a client's message to all replicas that it knows.
    pub fn send_to_all(&mut self, client: u32, message: &ClientMessage) {
        for replica in self.clients[client as usize].members().replica_ids() {
            self.send_to_replica(client, replica, message);
        }
    }

    pub(super) fn on_client_message(&mut self, client: u32, to: u32, bytes: &Rc<[u8]>) {
        if self.defer_if_paused(to, || Event::Request { client, to, bytes: bytes.clone() }) {
            return;
        }
        self.trace.event(self.now, [3, u64::from(client), u64::from(to)], bytes, || format!("client {client} -> {to}"));
        match codec::decode(bytes).expect("clients encode their messages") {
            ClientMessage::Request(request) => self.on_request(client, to, request),
            query => self.on_query(client, to, query),
        }
    }

    fn on_request(&mut self, client: u32, to: u32, request: Signed<Request>) {
        let node = &mut self.processes[to as usize];
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return };
        let (name, timestamp, view) = (request.client, request.timestamp, running.replica.view());
        let refusal = match running.core.authenticator.verify_requests(vec![request]).remove(0) {
            Ok(_) if running.blocked_on_disk => Some(RequestRefusal::Busy { retry_after_ms: 1000 }),
            Ok(request) => {
                let (before, leads) = (running.replica.held().requests, running.replica.is_active());
                let refusal = running.replica.handle_request(local, request).err();
                let is_premature = refusal == Some(RequestRefusal::TimestampReused);
                self.verdict.expect(!is_premature, Invariant::AnswersAreRight, || {
                    format!("replica {to} refuses timestamp {} as reused, although no request with it is ordered", timestamp.0)
                });
                let is_new = leads && running.replica.held().requests > before;
                let sender = &self.clients[client as usize];
                if is_new && node.correct && !sender.lies && sender.session.client() == name {
                    let checker = self.checkers.of(running.core.epoch());
                    checker.queued(running.core.id.0, (name, timestamp), view, &self.history.reference);
                }
                refusal
            }
            Err(refusal) => Some(refusal),
        };
        if let Some(refusal) = refusal {
            self.trace.note(self.now, || format!("      {to} refuses it: {refusal}"));
            self.answer(to, client, ReplicaMessage::Refused { client: name, timestamp, view, refusal });
        }
        self.drain_effects(to);
    }

    fn count_payload(&mut self, key: (ClientId, Timestamp, bool), bytes: usize) {
        if bytes >= PAYLOAD_BYTES {
            self.payloads.insert(key, bytes as u64);
        }
    }

    /// The simulated client with this key.
    pub(super) fn client_named(&self, name: ClientId) -> Option<u32> {
        self.clients.iter().position(|client| client.session.client() == name).map(|index| index as u32)
    }

    /// Sends an answer to a client, through the replica's strategy if it has one.
    pub(super) fn answer(&mut self, process: u32, client: u32, message: ReplicaMessage) {
        let node = &self.processes[process as usize];
        match (&node.outbound, &node.running) {
            (Some(_), Some(running)) => {
                self.intercept(process, &running.core.clone(), Traffic::Answering { message: Box::new(message) }, Some(client));
            }
            _ => self.transmit_answer(process, client, &message),
        }
    }

    pub(super) fn transmit_answer(&mut self, process: u32, client: u32, message: &ReplicaMessage) {
        let bytes: Rc<[u8]> = codec::encode(message).into();
        if let ReplicaMessage::Replies(replies) = message {
            replies.iter().for_each(|reply| self.count_payload((reply.client, reply.timestamp, true), codec::encoded_size(reply)));
        }
        let (route, from) = ((Endpoint::Process(process), Endpoint::Client(client)), self.processes[process as usize].key);
        self.carry(route, bytes.len(), || Lane::Votes, Event::Answer { from, client, bytes });
    }
}
