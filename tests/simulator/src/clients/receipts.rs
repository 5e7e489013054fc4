//! Asks for receipts (R27), and checks that the true one is obtained and that no false one can be built from the answers.

use super::queries::AwaitedReceipt;
use crate::checks::{Invariant, Situation};
use crate::world::World;
use pbft_message::{Attestation, Blobs, Chain, ClientMessage, Epoch, Receipt, Signed, Timestamp};
use pbft_protocol::session::{Completed, PendingReceipt};

/// The percentage of requests that ask for a receipt, in a run with queries.
const PERCENT: u64 = 10;

impl World {
    /// Sometimes asks for the receipt of a request that was just submitted. A client waits for one at a time.
    pub(super) fn order_receipt(&mut self, id: u32, timestamp: Timestamp) {
        // A client that reaches only one replica cannot collect attestations.
        let is_alone = self.healed && self.plan.lone_client && id == 0;
        let client = &mut self.clients[id as usize];
        if self.plan.activities.has_queries && !is_alone && client.receipt.is_none() && self.rng.percent(PERCENT) {
            let request = client.session.request(client.session.client(), timestamp).expect("it is in flight").clone();
            client.session.pin_result(timestamp);
            client.receipt = Some(AwaitedReceipt { request, accepted: None, attestations: Vec::new() });
            self.ask_for_attestations(id);
        }
    }

    /// Asks again now and then, without a time limit. Only the eviction of the result ends the wait.
    pub(super) fn tend_receipt(&mut self, id: u32) {
        let Some(AwaitedReceipt { request, .. }) = &self.clients[id as usize].receipt else { return };
        let reference = &self.history.reference;
        if reference.may_be_gone((request.client, request.timestamp), reference.through()) {
            self.end_receipt(id);
            self.drain_client(id);
        } else if self.rng.percent(20) {
            self.ask_for_attestations(id);
        }
    }

    fn ask_for_attestations(&mut self, id: u32) {
        let Some(AwaitedReceipt { request, .. }) = &self.clients[id as usize].receipt else { return };
        self.send_to_all(id, &ClientMessage::Attest { query: 0, client: request.client, timestamp: request.timestamp });
    }

    /// Starts again in a new epoch, as the client library does. Replicas repeat the attestations that came too early.
    pub(super) fn discard_attestations(&mut self, id: u32) {
        if let Some(awaited) = &mut self.clients[id as usize].receipt {
            awaited.attestations.clear();
        }
    }

    pub(super) fn on_receipt_result(&mut self, id: u32, completed: &Completed) {
        let awaited = self.clients[id as usize].receipt.as_mut().filter(|one| one.request.timestamp == completed.timestamp);
        match (awaited, &completed.result) {
            (Some(awaited), Ok(accepted)) => {
                awaited.accepted = Some(accepted.clone());
                self.complete_receipt(id);
            }
            (Some(_), Err(_)) => self.end_receipt(id),
            (None, _) => {}
        }
    }

    pub(super) fn on_attestation(&mut self, id: u32, attestation: Signed<Attestation>) {
        let awaited = self.clients[id as usize].receipt.as_mut().filter(|one| one.request.timestamp == attestation.timestamp);
        if let Some(awaited) = awaited.filter(|awaited| !awaited.attestations.contains(&attestation)) {
            awaited.attestations.push(attestation);
            self.complete_receipt(id);
            self.drain_client(id);
        }
    }

    fn complete_receipt(&mut self, id: u32) {
        let client = &self.clients[id as usize];
        let Some(AwaitedReceipt { request, accepted: Some(accepted), attestations }) = &client.receipt else { return };
        let chain = client.session.chain();
        let mut pending = PendingReceipt::new(chain.clone(), request.clone(), accepted);
        let Some(receipt) = attestations.iter().find_map(|attestation| pending.add(attestation)) else { return };
        let verify = |receipt: Receipt| receipt.verify(chain.head().genesis().clone(), Epoch(0)).map(drop);
        for forgery in forgeries(&receipt, attestations, chain) {
            self.situations.reach(Situation::FalseAttestation);
            self.verdict.expect(verify(forgery).is_err(), Invariant::ReceiptsAreSound, || "a false receipt verifies".to_owned());
        }
        self.situations.reach(Situation::Receipt);
        self.situations.reach_if(receipt.epoch > Epoch(0), Situation::ReceiptOfLaterEpoch);
        let (signers, needed) =
            (receipt.signatures.len(), chain.up_to(receipt.epoch).map(|then| then.head().amended().weak_quorum()));
        let verified = verify(receipt);
        self.verdict.expect(verified.is_ok() && Some(signers) >= needed, Invariant::ReceiptsAreSound, || {
            format!("a true receipt with {signers} signatures gives {verified:?}")
        });
        self.end_receipt(id);
    }

    fn end_receipt(&mut self, id: u32) {
        let client = &mut self.clients[id as usize];
        if let Some(awaited) = client.receipt.take() {
            client.session.unpin_result(awaited.request.timestamp);
        }
    }
}

/// The false receipts that liars have signed: each with only their signatures, and with the true signatures added.
fn forgeries(receipt: &Receipt, attestations: &[Signed<Attestation>], chain: &Chain) -> Vec<Receipt> {
    let lies = [
        Receipt { results: Blobs::new(&[b"a lie"]), ..receipt.clone() },
        Receipt { sequence: receipt.sequence.next(), ..receipt.clone() },
    ];
    let forge = |lie: Receipt| {
        let supports = |one: &&Signed<Attestation>| lie.attestation(one.replica).is_signed(one.signature(), chain.head());
        let alone: Vec<_> = attestations.iter().filter(supports).map(|one| (one.replica, one.signature())).collect();
        let variants = [[&alone[..], &receipt.signatures].concat(), [&alone[..], &alone].concat(), alone.clone()];
        variants
            .into_iter()
            .filter(|_| !alone.is_empty())
            .map(|signatures| Receipt { signatures, ..lie.clone() })
            .collect::<Vec<_>>()
    };
    lies.into_iter().flat_map(forge).collect()
}
