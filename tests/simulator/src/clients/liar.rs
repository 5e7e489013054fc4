//! A Byzantine client. It signs with its own key, and breaks every other rule.

use crate::genesis::client_key;
use crate::world::World;
use pbft_byzantine::Strategy;
use pbft_message::{Blob, Blobs, ClientId, ClientMessage, ReplicaId, Request, Signed, Timestamp, sign_request};
use pbft_services::kv::Operation;

/// The ways in which the client breaks the rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tactic {
    FutureTimestamp,
    PastTimestamp,
    /// Signs two different requests with the same timestamp, and sends each to half of the replicas.
    Equivocate,
    SkipReplicas,
    /// Also sends a request in the name of client 0, signed with the wrong key.
    Impersonate,
    /// Sends a request without operations, which is invalid.
    EmptyRequest,
}

/// Equivocation is listed twice, so that it is drawn twice as often.
const TACTICS: [Tactic; 7] = [
    Tactic::FutureTimestamp,
    Tactic::PastTimestamp,
    Tactic::Equivocate,
    Tactic::Equivocate,
    Tactic::SkipReplicas,
    Tactic::Impersonate,
    Tactic::EmptyRequest,
];

impl World {
    /// Draws a tactic, and sends one or two requests by it.
    pub(super) fn send_lies(&mut self, id: u32) {
        // A reordering primary can order two requests with the same timestamp only if a client signs them while it leads.
        let helps_reorderer = self.plan.liars.values().any(|lie| lie.strategy == Strategy::Reorderer) && self.rng.percent(80);
        let tactic = if helps_reorderer { Tactic::Equivocate } else { self.rng.pick(&TACTICS) };
        let serial = self.clients[id as usize].remaining;
        let timestamp = Timestamp(match tactic {
            Tactic::FutureTimestamp => u64::MAX - serial,
            Tactic::PastTimestamp => serial,
            _ => self.client_clock() + serial,
        });
        let first = self.sign_lie(id, timestamp, tactic == Tactic::EmptyRequest);
        let second = self.sign_lie(id, timestamp, false);
        for replica in self.clients[id as usize].members().replica_ids() {
            let request = if tactic == Tactic::Equivocate && replica.0 % 2 == 1 { &second } else { &first };
            if tactic != Tactic::SkipReplicas || self.rng.percent(40) {
                self.history.client_signed(request);
                self.send_to_replica(id, replica, &ClientMessage::Request(request.clone()));
            }
        }
        if tactic == Tactic::Impersonate {
            let operations = Blobs::new(&[Operation::put("stolen", "goods").encode()]);
            let request = Request { client: ClientId(client_key(0).public()), timestamp, operations };
            let forged = sign_request(request, self.authenticator.domain(), &client_key(id));
            self.send_to_replica(id, ReplicaId(0), &ClientMessage::Request(forged));
        }
    }

    fn sign_lie(&mut self, id: u32, timestamp: Timestamp, is_empty: bool) -> Signed<Request> {
        let client = &mut self.clients[id as usize];
        let operations: Vec<Blob> = if is_empty { Vec::new() } else { client.operations.draw_request(usize::MAX) };
        let request = Request { client: client.session.client(), timestamp, operations: Blobs::new(&operations) };
        self.authenticator.sign_request(request, &client_key(id))
    }
}
