//! Simulated clients and the random workload that they generate.

use crate::genesis::{DYNAMIC_CLIENTS, FIRST_DYNAMIC_CLIENT, client_entry, client_key};
use crate::plan::Plan;
use crate::plan::wide_area::LARGE_VALUE_BYTES;
use crate::service::CLOCK_OPERATION;
use crate::world::process::WALL_AT_START;
use pbft_message::{
    Authenticator, Blob, Blobs, ClientEntry, ClientId, ClientMessage, ClientRole, MembershipOperation, ReplicaId, Request, Signed,
    Timestamp, sign_request,
};
use pbft_protocol::Bandwidth;
use pbft_protocol::session::Session;
use pbft_random::Rng;
use pbft_services::kv::{Compare, Expected, Operation, RangeEnd, Relation, Step, Target};
use std::time::Duration;

/// A correct client that uses the real session, or a Byzantine client with a valid key.
pub struct Client {
    pub id: u32,
    pub name: ClientId,
    pub session: Session,
    pub lies: bool,
    is_operator: bool,
    /// The number of requests still to submit.
    pub remaining: u64,
    /// Whether the next submission is already in the event queue.
    pub submit_scheduled: bool,
    rng: Rng,
    operations: u64,
    keys: u64,
    pub value_bytes: usize,
    is_wide_area: bool,
    written: u64,
}

impl Client {
    pub fn new(id: u32, plan: &Plan, authenticator: &Authenticator, rng: Rng) -> Self {
        let key = client_key(id);
        let lies = (plan.clients - plan.lying_clients..plan.clients).contains(&id);
        let is_operator = id >= plan.clients;
        Self {
            id,
            name: ClientId(key.public()),
            session: session(id, authenticator, plan.min_bandwidth),
            lies,
            is_operator,
            remaining: if lies || is_operator { plan.requests.min(30) } else { plan.requests },
            submit_scheduled: false,
            rng,
            operations: plan.operations,
            keys: plan.keys,
            value_bytes: plan.value_bytes,
            is_wide_area: plan.is_wide_area,
            written: 0,
        }
    }

    /// Draws the operations of the next request.
    pub fn next_operations(&mut self) -> Vec<Blob> {
        let count = self.rng.between(1, self.operations);
        let encoded = |client: &mut Self| match client.is_operator {
            true => client.membership_operation().encode(),
            false if client.is_wide_area => client.wide_area_operation().encode(),
            false if client.rng.percent(5) => CLOCK_OPERATION.to_vec(),
            false => client.operation().encode(),
        };
        (0..count).map(|_| encoded(self).into()).collect()
    }

    /// Draws an operator's operation, which may well be invalid.
    fn membership_operation(&mut self) -> MembershipOperation {
        let mut dynamic_client = || client_entry(FIRST_DYNAMIC_CLIENT + self.rng.below(DYNAMIC_CLIENTS) as u32);
        let (client, other) = (dynamic_client(), dynamic_client());
        let role = if self.rng.percent(50) { ClientRole::Read } else { ClientRole::Write };
        match self.rng.below(4) {
            0 | 1 => MembershipOperation::Add { client, role },
            2 => MembershipOperation::Revoke { client: client.signing_key },
            _ => MembershipOperation::Rotate { client: ClientEntry { transport_key: other.transport_key, ..client } },
        }
    }

    /// For an operator, draws a request from a dynamic client. That client may be unauthorised or read-only.
    pub fn dynamic_client_request(&mut self, authenticator: &Authenticator, timestamp: Timestamp) -> Option<Signed<Request>> {
        if !self.is_operator {
            return None;
        }
        let key = client_key(FIRST_DYNAMIC_CLIENT + self.rng.below(DYNAMIC_CLIENTS) as u32);
        let operations: Vec<Vec<u8>> = (0..self.rng.between(1, 3)).map(|_| self.operation().encode()).collect();
        let request = Request { client: ClientId(key.public()), timestamp, operations: Blobs::new(&operations) };
        Some(authenticator.sign_request(request, &key))
    }

    fn operation(&mut self) -> Operation {
        let key = self.key();
        let value_of = |written: u64| format!("{}-{:-<2$}", self.id, written, self.value_bytes);
        let (before, value) = (value_of(self.written), value_of(self.written + 1));
        self.written += 1;
        match self.rng.below(10) {
            0..=3 => Operation::put(key, value),
            4 | 5 => Operation::get(key),
            6 => Operation::delete(key),
            7 => match self.rng.below(4) {
                0 => Operation::range("", RangeEnd::Last, self.rng.below(4)),
                1 => Operation::range(key, RangeEnd::Prefix, 0),
                2 => Operation::range("", RangeEnd::before(key), 0),
                _ => Operation::range("", RangeEnd::Last, 0),
            },
            8 => {
                let expected = match self.rng.below(3) {
                    // Two long values would exceed the request size limit.
                    0 if self.value_bytes <= 1000 => Expected::Value(before.into_bytes().into()),
                    0 | 1 => Expected::Absent,
                    _ => Expected::ModRevision(self.rng.between(1, 60)),
                };
                Operation::compare_and_swap(key, expected, value)
            }
            _ => {
                // Several long values would exceed the request size limit.
                let short = format!("{}-{}", self.id, self.written);
                let compare = vec![self.comparison(&short)];
                Operation::Transaction { compare, success: self.steps(&short), failure: self.steps(&short) }
            }
        }
    }

    /// Draws a write of a large, medium or small value, or a read of one. The first operation is always large.
    fn wide_area_operation(&mut self) -> Operation {
        self.written += 1;
        let bytes = match if self.written == 1 { 0 } else { self.rng.below(6) } {
            0 | 1 => self.rng.between(LARGE_VALUE_BYTES.0, LARGE_VALUE_BYTES.1),
            2 => self.rng.between(1000, LARGE_VALUE_BYTES.0),
            3 | 4 => 0,
            _ => return Operation::get(self.key()),
        };
        Operation::put(self.key(), format!("{}-{}{}", self.id, self.written, "-".repeat(bytes as usize)))
    }

    fn comparison(&mut self, value: &str) -> Compare {
        let relation = self.rng.pick(&[Relation::Equal, Relation::NotEqual, Relation::Greater, Relation::Less]);
        let target = match self.rng.below(4) {
            0 => Target::Version(self.rng.below(4)),
            1 => Target::CreateRevision(self.rng.below(60)),
            2 => Target::ModRevision(self.rng.below(60)),
            _ => Target::Value(value.as_bytes().into()),
        };
        Compare::new(self.key(), relation, target)
    }

    /// Draws the steps of a transaction. Each step sees the effects of those before it.
    fn steps(&mut self, value: &str) -> Vec<Step> {
        let step = |client: &mut Self| match client.rng.below(4) {
            0 => Step::put(client.key(), value),
            1 => Step::get(client.key()),
            2 => Step::delete(client.key()),
            _ => Step::range("", RangeEnd::Last, 0),
        };
        (0..self.rng.between(1, 3)).map(|_| step(self)).collect()
    }

    fn key(&mut self) -> String {
        format!("k{}", self.rng.below(self.keys))
    }

    /// Replaces the session, as if a new process had taken over the client's key without knowing its earlier requests.
    pub fn restart(&mut self, authenticator: &Authenticator, min_bandwidth: Bandwidth) {
        self.session = session(self.id, authenticator, min_bandwidth);
    }

    /// Draws a Byzantine client's next messages and their recipients. All are signed with the client's own key.
    pub fn lie(&mut self, authenticator: &Authenticator, now: Duration) -> Vec<(ReplicaId, ClientMessage)> {
        let replicas: Vec<ReplicaId> = authenticator.genesis().replica_ids().collect();
        let timestamp = WALL_AT_START + now.as_micros() as u64 + self.written;
        let tactic = self.rng.below(7);
        let timestamp = match tactic {
            0 => u64::MAX - self.written,
            1 => self.written,
            _ => timestamp,
        };
        // A request without operations is invalid.
        let operations = if tactic == 6 { Vec::new() } else { self.next_operations() };
        let first = self.signed(authenticator, timestamp, &operations);
        let operations = self.next_operations();
        let second = self.signed(authenticator, timestamp, &operations);
        let mut sends = Vec::new();
        for replica in &replicas {
            let request = match tactic {
                // Two different requests with the same timestamp.
                2 | 3 if replica.0 % 2 == 1 => &second,
                _ => &first,
            };
            // Skip some replicas.
            if tactic == 4 && self.rng.percent(60) {
                continue;
            }
            sends.push((*replica, ClientMessage::Request(request.clone())));
        }
        if tactic == 5 {
            sends.push((replicas[0], ClientMessage::Request(self.forged(authenticator, timestamp))));
        }
        sends
    }

    fn signed(&self, authenticator: &Authenticator, timestamp: u64, operations: &[Blob]) -> Signed<Request> {
        let request = Request { client: self.name, timestamp: Timestamp(timestamp), operations: Blobs::new(operations) };
        authenticator.sign_request(request, &client_key(self.id))
    }

    /// A request in the name of client 0, signed with the wrong key.
    fn forged(&mut self, authenticator: &Authenticator, timestamp: u64) -> Signed<Request> {
        let victim = ClientId(client_key(0).public());
        let operations = Blobs::new(&[Operation::put("stolen", "goods").encode()]);
        let request = Request { client: victim, timestamp: Timestamp(timestamp), operations };
        sign_request(request, authenticator.domain(), &client_key(self.id))
    }
}

fn session(client: u32, authenticator: &Authenticator, min_bandwidth: Bandwidth) -> Session {
    let mut session = Session::new(authenticator.clone(), client_key(client));
    session.set_min_bandwidth(min_bandwidth);
    session
}
