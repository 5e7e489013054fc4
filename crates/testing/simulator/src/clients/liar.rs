//! A Byzantine client. It signs with its own key, and breaks every other rule.

use crate::genesis::client_key;
use crate::world::World;
use pbft_byzantine::Strategy;
use pbft_message::{Blob, Blobs, ClientId, ClientMessage, ReplicaId, Request, Signed, Timestamp, sign_request};
use pbft_services::kv::Operation;

impl World {
    /// Draws a tactic, and sends one or two requests by it.
    pub(super) fn send_lies(&mut self, id: u32) {
        // A reordering primary can order two requests with the same timestamp only if a client signs them while it leads.
        let helps_reorderer = self.plan.liars.values().any(|lie| lie.strategy == Strategy::Reorderer) && self.rng.percent(80);
        let tactic = if helps_reorderer { 2 } else { self.rng.below(7) };
        let serial = self.clients[id as usize].remaining;
        let timestamp = Timestamp(match tactic {
            0 => u64::MAX - serial,
            1 => serial,
            _ => self.client_clock() + serial,
        });
        // A request without operations is invalid.
        let (first, second) = (self.sign_lie(id, timestamp, tactic == 6), self.sign_lie(id, timestamp, false));
        for replica in self.clients[id as usize].members().replica_ids() {
            // Two different requests with the same timestamp.
            let request = if matches!(tactic, 2 | 3) && replica.0 % 2 == 1 { &second } else { &first };
            // Skip some replicas.
            if tactic != 4 || self.rng.percent(40) {
                self.history.client_signed(request);
                self.send_to_replica(id, replica, &ClientMessage::Request(request.clone()));
            }
        }
        if tactic == 5 {
            // A request in the name of client 0, signed with the wrong key.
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
