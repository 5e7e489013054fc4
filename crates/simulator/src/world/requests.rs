//! Client traffic: submits requests, delivers them to replicas and delivers the replies.

use crate::checks::Invariant;
use crate::world::World;
use crate::world::event::Event;
use crate::world::link::{Lane, PAYLOAD_BYTES};
use crate::world::network::Endpoint;
use crate::world::process::WALL_AT_START;
use pbft_message::{ClientId, ClientMessage, ReplicaId, ReplicaMessage, Request, RequestRefusal, Signed, Timestamp, codec};
use pbft_protocol::Traffic;
use std::rc::Rc;

impl World {
    pub(super) fn on_request(&mut self, client: u32, to: u32, bytes: &Rc<[u8]>) {
        if self.defer_if_paused(to, || Event::Request { client, to, bytes: bytes.clone() }) {
            return;
        }
        self.trace.event(self.now, [3, u64::from(client), u64::from(to)], bytes, || format!("client {client} -> {to}"));
        let Ok(ClientMessage::Request(request)) = codec::decode::<ClientMessage>(bytes) else { return };
        let local = self.processes[to as usize].now(self.now);
        let Some(running) = &mut self.processes[to as usize].running else { return };
        let (name, timestamp) = (request.client, request.timestamp);
        let verified = self.authenticator.verify_requests(vec![request]).pop();
        let view = running.replica.view();
        let refusal = match verified {
            Some(Ok(_)) if running.blocked_on_disk => Some(RequestRefusal::Busy { retry_after_ms: 1000 }),
            Some(Ok(request)) => {
                let (before, leads) = (running.replica.held().requests, running.replica.is_active());
                let refusal = running.replica.handle_request(local, request).err();
                let is_premature = refusal == Some(RequestRefusal::TimestampReused);
                self.checker.expect(!is_premature, Invariant::AnswersAreRight, || {
                    format!("replica {to} refuses timestamp {} as reused, although no request with it is ordered", timestamp.0)
                });
                let is_new = leads && running.replica.held().requests > before;
                let sender = &self.clients[client as usize];
                if is_new && self.processes[to as usize].correct && !sender.lies && sender.name == name {
                    self.checker.queued(to, (name, timestamp), view);
                }
                refusal
            }
            Some(Err(refusal)) => Some(refusal),
            None => None,
        };
        if let Some(refusal) = refusal {
            self.trace.note(self.now, || format!("      {to} refuses it: {refusal}"));
            self.send_reply(to, client, ReplicaMessage::Refused { client: name, timestamp, view, refusal });
        }
        self.drain_effects(to);
    }

    pub(super) fn on_reply(&mut self, from: ReplicaId, client: u32, bytes: &[u8]) {
        self.trace
            .event(self.now, [4, u64::from(from.0), u64::from(client)], bytes, || format!("{from} replies to client {client}"));
        let Ok(message) = codec::decode::<ReplicaMessage>(bytes) else { return };
        self.clients[client as usize].session.handle_message(self.now, from, message);
        self.drain_client(client);
        self.check_session(client);
    }

    /// Submits the client's next request, if it has one and its window allows it.
    pub fn submit(&mut self, id: u32) {
        let now = self.now;
        let client = &mut self.clients[id as usize];
        client.submit_scheduled = false;
        if client.remaining == 0 || !client.session.has_room() || client.session.in_flight() as u64 >= self.plan.in_flight {
            return;
        }
        client.remaining -= 1;
        if client.lies {
            let sends = client.lie(&self.authenticator, now);
            for (replica, message) in sends {
                let ClientMessage::Request(request) = &message else { continue };
                self.client_signed(id, request);
                self.send_request(id, replica, &message);
            }
            return self.schedule_submit(id);
        }
        if !self.healed && client.session.in_flight() == 0 && self.rng.percent(5) {
            client.restart(&self.authenticator, self.plan.min_bandwidth);
        }
        let operations = client.next_operations();
        let wall = WALL_AT_START + now.as_micros() as u64;
        let Ok(timestamp) = client.session.submit(now, wall, operations) else { return };
        self.submitted(id, timestamp);
        let Some(request) = self.clients[id as usize].dynamic_client_request(&self.authenticator, timestamp) else { return };
        self.trace.note(now, || format!("dynamic client {} submits request {}", request.client, timestamp.0));
        self.checker.client_signed(&request);
        let message = ClientMessage::Request(request);
        for replica in self.authenticator.genesis().clone().replica_ids() {
            self.send_request(id, replica, &message);
        }
    }

    /// Sends the client's next request to all replicas at once.
    pub fn submit_to_all(&mut self, id: u32) {
        let (now, client) = (self.now, &mut self.clients[id as usize]);
        let timestamp = Timestamp(WALL_AT_START + now.as_micros() as u64);
        let operations = client.next_operations();
        let Ok(request) = client.session.sign(timestamp, operations) else { return };
        if client.session.resubmit(now, request).is_ok() {
            self.submitted(id, timestamp);
        }
    }

    fn submitted(&mut self, id: u32, timestamp: Timestamp) {
        let now = self.now;
        self.submitted_in.insert((id, timestamp), self.checker.highest_view());
        self.trace.note(now, || format!("client {id} submits request {}", timestamp.0));
        self.drain_client(id);
    }

    /// Records that the client signed a request. A request forged in another client's name does not count.
    fn client_signed(&mut self, id: u32, request: &Signed<Request>) {
        if request.client == self.clients[id as usize].name {
            self.checker.client_signed(request);
        }
    }

    /// Sends the session's pending messages, checks its completed requests and updates its timer.
    pub(super) fn drain_client(&mut self, id: u32) {
        while let Some((replica, message)) = self.clients[id as usize].session.poll_transmit() {
            if let ClientMessage::Request(request) = &message {
                self.client_signed(id, request);
            }
            self.send_request(id, replica, &message);
        }
        while let Some(completed) = self.clients[id as usize].session.poll_completed() {
            let now = self.now;
            self.trace.note(now, || format!("client {id} completes request {}", completed.timestamp.0));
            self.checker.client_answered(&completed);
            self.count_views(id, completed.timestamp);
        }
        self.client_timers[id as usize] = self.clients[id as usize].session.poll_timeout();
        self.schedule_submit(id);
    }

    /// Checks that the session assumes no view above those of the correct replicas, and that it will retry in time (R2).
    fn check_session(&mut self, client: u32) {
        let session = &self.clients[client as usize].session;
        let highest = self.checker.highest_view();
        let (view, timeout) = (session.view(), session.poll_timeout());
        if view > highest {
            self.checker.fail(Invariant::AnswersAreRight, || format!("client {client} assumes view {view}, which is too high"));
        }
        let latest = self.now + pbft_protocol::session::RETRY_MAX + self.request_transmission_time() * self.plan.in_flight as u32;
        if session.in_flight() > 0 && timeout.is_none_or(|timeout| timeout > latest) {
            self.checker.fail(Invariant::RequestsAreAnswered, || format!("client {client} does not retry before {timeout:?}"));
        }
    }

    /// Schedules the client's next request after a random think time.
    pub fn schedule_submit(&mut self, id: u32) {
        let client = &mut self.clients[id as usize];
        if client.remaining == 0 || client.submit_scheduled {
            return;
        }
        client.submit_scheduled = true;
        let delay = self.rng.micros(0, self.plan.think_micros);
        self.schedule(delay, Event::Submit { client: id });
    }

    fn send_request(&mut self, client: u32, replica: ReplicaId, message: &ClientMessage) {
        let bytes: Rc<[u8]> = codec::encode(message).into();
        if let ClientMessage::Request(request) = message {
            self.count_payload((request.client, request.timestamp, false), bytes.len());
        }
        for to in self.processes_of(replica) {
            let arrival = Event::Request { client, to, bytes: bytes.clone() };
            self.carry((Endpoint::Client(client), Endpoint::Process(to)), bytes.len(), || Lane::Votes, arrival);
        }
    }

    fn count_payload(&mut self, key: (ClientId, Timestamp, bool), bytes: usize) {
        if bytes >= PAYLOAD_BYTES {
            self.payloads.insert(key, bytes as u64);
        }
    }

    pub fn send_reply(&mut self, process: u32, client: u32, message: ReplicaMessage) {
        if self.processes[process as usize].outbound.is_some() {
            return self.intercept(process, Traffic::Answering { message: Box::new(message) });
        }
        self.transmit_reply(process, client, &message);
    }

    pub fn transmit_reply(&mut self, process: u32, client: u32, message: &ReplicaMessage) {
        let bytes: Rc<[u8]> = codec::encode(message).into();
        let from = self.processes[process as usize].id;
        if let ReplicaMessage::Replies(replies) = message {
            replies.iter().for_each(|reply| self.count_payload((reply.client, reply.timestamp, true), codec::encoded_size(reply)));
        }
        let route = (Endpoint::Process(process), Endpoint::Client(client));
        self.carry(route, bytes.len(), || Lane::Votes, Event::Reply { from, client, bytes });
    }
}
