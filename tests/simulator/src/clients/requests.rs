//! Drives the clients' sessions as the library's driver does: submits calls, handles answers and follows the chain.

use super::{Call, InFlight, Purpose};
use crate::checks::{Invariant, Situation};
use crate::world::World;
use crate::world::event::Event;
use crate::world::process::WALL_AT_START;
use pbft_crypto::PublicKey;
use pbft_message::{Blob, ClientMessage, ReplicaMessage, RequestRefusal, Timestamp, codec};
use pbft_protocol::session::{Completed, RETRY_MAX, RequestError, may_resend_alone};

impl World {
    /// The clients' wall clock, in microseconds since 1970. It is exact.
    pub fn client_clock(&self) -> u64 {
        WALL_AT_START + self.now.as_micros() as u64
    }

    /// Submits the client's next request, if it has one and its window allows it.
    pub fn submit(&mut self, id: u32) {
        let (wall, client) = (self.client_clock(), &mut self.clients[id as usize]);
        client.submit_scheduled = false;
        let open = if client.coalesces {
            (client.calls - client.ended_calls) / 2
        } else {
            (client.session.in_flight() + client.queued.len()) as u64
        };
        if client.remaining == 0 || !client.session.has_room() || open >= self.plan.in_flight {
            return;
        }
        client.remaining -= 1;
        if client.lies {
            self.send_lies(id);
            return self.schedule_submit(id);
        }
        if !self.healed && client.is_idle() && self.rng.percent(5) {
            client.restart(&self.authenticator, self.plan.min_bandwidth);
        }
        let operations = client.operations.draw_request(client.session.parameters().max_operations);
        let timestamp = client.session.next_timestamp(wall).filter(|_| client.is_operator);
        if client.coalesces {
            operations.into_iter().for_each(|operation| self.call(id, operation, Purpose::Workload));
        } else {
            self.request(id, operations.into_iter().map(|operation| (operation, Purpose::Workload)));
        }
        if let Some(timestamp) = timestamp {
            let request = self.clients[id as usize].operations.dynamic_client_request(&self.authenticator, timestamp);
            self.trace.note(self.now, || format!("dynamic client {} submits request {}", request.client, timestamp.0));
            self.history.client_signed(&request);
            self.send_to_all(id, &ClientMessage::Request(request));
        }
    }

    /// Submits operations as one request.
    pub fn request(&mut self, id: u32, operations: impl IntoIterator<Item = (Blob, Purpose)>) {
        let client = &mut self.clients[id as usize];
        let calls = operations.into_iter().map(|(operation, purpose)| (operation, client.new_call(purpose))).collect();
        client.queued.push_back(calls);
        self.drain_client(id);
    }

    /// Submits one operation, which may share a request with others.
    pub(super) fn call(&mut self, id: u32, operation: Blob, purpose: Purpose) {
        let client = &mut self.clients[id as usize];
        let call = client.new_call(purpose);
        client.coalescer.push(operation, call);
        self.drain_client(id);
    }

    /// Sends the client's next request to all replicas at once.
    pub fn submit_to_all(&mut self, id: u32) {
        let (timestamp, client) = (Timestamp(self.client_clock()), &mut self.clients[id as usize]);
        let operations = client.operations.draw_request(client.session.parameters().max_operations);
        let Ok(request) = client.session.sign(timestamp, operations) else { return };
        if client.session.resubmit(self.now, request).is_ok() {
            self.note_submission(id, timestamp);
            self.drain_client(id);
        }
    }

    fn note_submission(&mut self, id: u32, timestamp: Timestamp) {
        self.submitted_in.insert((id, timestamp), self.newest_view());
        self.trace.note(self.now, || format!("client {id} submits request {}", timestamp.0));
    }

    /// Signs the waiting requests while the session has room.
    fn fill_session(&mut self, id: u32) {
        loop {
            let (wall, client) = (self.client_clock(), &mut self.clients[id as usize]);
            if !client.session.has_room() || client.session.is_congested() {
                return;
            }
            let (plain, is_in_flight) = (client.queued.pop_front(), client.in_flight.values().any(|request| request.is_coalesced));
            let is_coalesced = plain.is_none();
            let Some(calls) = plain.or_else(|| client.coalescer.next_request(is_in_flight, client.session.parameters())) else {
                return;
            };
            let operations = calls.iter().map(|(operation, _)| operation.clone()).collect();
            // A change may have lowered a limit while the request waited.
            let Ok(timestamp) = client.session.submit(self.now, wall, operations) else {
                calls.into_iter().for_each(|(_, call)| self.end_call(id, call, None));
                continue;
            };
            self.situations.reach_if(is_coalesced && calls.len() > 1, Situation::CoalescedRequest);
            self.history
                .reference
                .calls
                .insert((client.session.client(), timestamp), calls.iter().map(|(_, call)| call.id).collect());
            client.in_flight.insert(timestamp, InFlight { calls, is_coalesced });
            self.note_submission(id, timestamp);
            self.order_receipt(id, timestamp);
        }
    }

    /// Handles the session's completed requests, fills it again, sends its messages and updates its timer.
    pub fn drain_client(&mut self, id: u32) {
        while let Some(completed) = self.clients[id as usize].session.poll_completed() {
            self.complete(id, &completed);
        }
        self.fill_session(id);
        while let Some((replica, message)) = self.clients[id as usize].session.poll_transmit() {
            if let ClientMessage::Request(request) = &message {
                self.history.client_signed(request);
            }
            self.send_to_replica(id, replica, &message);
        }
        self.client_timers[id as usize] = self.clients[id as usize].session.poll_timeout();
        self.schedule_submit(id);
    }

    fn complete(&mut self, id: u32, completed: &Completed) {
        self.trace.note(self.now, || format!("client {id} completes request {}", completed.timestamp.0));
        self.count_views(id, completed.timestamp);
        let client = &mut self.clients[id as usize];
        let calls = client.in_flight.remove(&completed.timestamp).map_or_else(Vec::new, |request| request.calls);
        // Its outcome is unknown: it may have run under the old limit, and may yet run under a higher one (R2).
        let is_above_limit = calls.len() > client.session.parameters().max_operations;
        if is_above_limit && matches!(completed.result, Err(RequestError::Refused(RequestRefusal::TooLarge { .. }))) {
            self.situations.reach(Situation::RequestAboveNewLimit);
        } else {
            self.history.reference.client_answered(completed);
        }
        self.on_receipt_result(id, completed);
        match &completed.result {
            Err(error) if may_resend_alone(calls.len(), error) => {
                self.history.reference.client_signs_again((completed.client, completed.timestamp));
                self.clients[id as usize].queued.extend(calls.into_iter().map(|call| vec![call]));
            }
            Err(_) => calls.into_iter().for_each(|(_, call)| self.end_call(id, call, None)),
            Ok(accepted) => {
                calls.into_iter().zip(&accepted.results).for_each(|((_, call), result)| self.end_call(id, call, Some(result)));
                self.race_with_read();
            }
        }
    }

    fn end_call(&mut self, id: u32, call: Call, result: Option<&Blob>) {
        self.clients[id as usize].ended_calls += 1;
        match call.purpose {
            Purpose::Workload => {}
            Purpose::Gateway(sent) => self.complete_command(id, &sent, result),
            Purpose::Change => self.operators.in_flight -= 1,
        }
    }

    pub fn on_answer(&mut self, from: PublicKey, id: u32, bytes: &[u8]) {
        let Some(replica) = self.clients[id as usize].session.chain().head().replica_with(from) else { return };
        self.trace.event(self.now, [4, u64::from(replica.0), u64::from(id)], bytes, || format!("{replica} answers client {id}"));
        match codec::decode(bytes) {
            Ok(ReplicaMessage::ServiceAnswer { query, answer }) => self.on_page(id, replica, query, &answer),
            Ok(ReplicaMessage::Fetched { query, answer }) => self.on_fetched(id, replica, query, answer),
            Ok(ReplicaMessage::Read(answer)) => self.on_read_answer(id, replica, &answer),
            Ok(ReplicaMessage::Attestation { attestation, .. }) => self.on_attestation(id, attestation),
            Ok(message) => {
                self.clients[id as usize].session.handle_message(self.now, replica, message);
                self.drain_client(id);
                self.check_session(id);
            }
            Err(_) => {}
        }
    }

    pub fn on_connected(&mut self, id: u32, process: u32) {
        let session = &mut self.clients[id as usize].session;
        let Some(replica) = session.chain().head().replica_with(self.processes[process as usize].key) else { return };
        session.handle_connected(replica);
        if let Some(core) = self.processes[process as usize].replica().filter(|core| core.is_active()) {
            self.announce_view(process, id, core.view());
        }
        self.drain_client(id);
    }

    /// Checks that the session assumes no view above those of the correct replicas, and that it will retry in time (R2).
    fn check_session(&self, id: u32) {
        let session = &self.clients[id as usize].session;
        // A client learns views from the replies of any epoch.
        let highest = self.checkers.0.iter().map(|checker| checker.highest_view()).max();
        let (view, timeout) = (session.view(), session.poll_timeout());
        self.verdict.expect(Some(view) <= highest, Invariant::AnswersAreRight, || {
            format!("client {id} assumes view {view}, which is too high")
        });
        let latest =
            self.now + RETRY_MAX + self.request_transmission_time() * (self.plan.in_flight as u32).max(session.in_flight() as u32);
        let retries = session.in_flight() == 0 || timeout.is_some_and(|timeout| timeout <= latest);
        self.verdict.expect(retries, Invariant::RequestsAreAnswered, || format!("client {id} does not retry before {timeout:?}"));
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

    /// Does the clients' periodic work.
    pub fn tend_clients(&mut self) {
        for id in 0..self.clients.len() as u32 {
            self.follow_chain(id);
            self.tend_receipt(id);
            self.tend_reads(id);
            self.tend_hostile(id);
        }
        self.tend_gateways();
    }

    /// Lets a client ask a replica that it knows for hand-offs. A client that knows no member gets them as a file.
    fn follow_chain(&mut self, id: u32) {
        let known = self.clients[id as usize].session.chain().clone();
        // The last client is often away.
        if known.epoch() == self.chain().epoch() || (!self.healed && id + 1 == self.plan.clients && self.rng.percent(97)) {
            return;
        }
        let asked = self.rng.choose(&known.head().amended().replicas).and_then(|entry| self.process_with(entry.signing_key));
        let offered =
            match asked.filter(|process| self.network.connects_client(id, process.index)).and_then(|process| process.replica()) {
                _ if self.healed && !self.knows_reliable_member(&known, None) => self.chain().hand_offs().to_vec(),
                Some(replica) => replica.chain().page(known.epoch()),
                None => return,
            };
        if let Some(chain) = known.extend(&offered).ok().filter(|chain| chain.epoch() > known.epoch()) {
            self.adopt(&chain);
            self.clients[id as usize].session.enter_epoch(self.now, chain);
            self.discard_attestations(id);
            self.drain_client(id);
        }
    }
}
