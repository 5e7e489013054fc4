//! Asks for receipts (R27), and checks that the true one is obtained and that no false one can be built from the answers.

use super::checks::Situation;
use super::workload::Workload;
use super::world::{Event, World};
use crate::checks::Invariant;
use pbft_message::{Attestation, Blobs, Chain, Epoch, Receipt, Request, Signed, Timestamp};
use pbft_protocol::session::{Accepted, PendingReceipt};

/// The percentage of the workload's requests that ask for a receipt.
const PERCENT: u64 = 15;

/// A receipt that a client waits for.
pub struct AwaitedReceipt {
    request: Signed<Request>,
    accepted: Option<Accepted>,
    /// The distinct answers since the client entered its epoch.
    attestations: Vec<Signed<Attestation>>,
}

impl<W: Workload> World<W> {
    /// Sometimes asks for the receipt of a request that was just submitted. A client waits for one at a time.
    pub(super) fn order_receipt(&mut self, index: usize, timestamp: Timestamp) {
        let client = &mut self.clients[index];
        if client.receipt.is_none() && self.rng.percent(PERCENT) {
            let request = client.session.request(client.session.client(), timestamp).expect("it is in flight").clone();
            client.session.pin_result(timestamp);
            client.receipt = Some(AwaitedReceipt { request, accepted: None, attestations: Vec::new() });
            self.ask_for_attestations(index);
        }
    }

    pub(super) fn ask_for_attestations(&mut self, client: usize) {
        let Some(AwaitedReceipt { request, .. }) = &self.clients[client].receipt else { return };
        let request = (request.client, request.timestamp);
        for replica in self.clients[client].session.chain().head().amended().replicas.clone() {
            self.transmit(Event::Attest { to: replica.signing_key, client, request });
        }
    }

    /// Starts again in a new epoch, as the client library does. Replicas repeat the attestations that came too early.
    pub(super) fn discard_attestations(&mut self, index: usize) {
        if let Some(awaited) = &mut self.clients[index].receipt {
            awaited.attestations.clear();
        }
    }

    pub(super) fn on_accepted(&mut self, index: usize, accepted: &Accepted) {
        if let Some(awaited) = self.clients[index].receipt.as_mut().filter(|one| one.request.timestamp == accepted.timestamp) {
            awaited.accepted = Some(accepted.clone());
            self.complete_receipt(index);
        }
    }

    pub(super) fn on_attestation(&mut self, index: usize, attestation: Signed<Attestation>) {
        let awaited = self.clients[index].receipt.as_mut().filter(|one| one.request.timestamp == attestation.timestamp);
        if let Some(awaited) = awaited.filter(|awaited| !awaited.attestations.contains(&attestation)) {
            awaited.attestations.push(attestation);
            self.complete_receipt(index);
        }
    }

    fn complete_receipt(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let Some(AwaitedReceipt { request, accepted: Some(accepted), attestations }) = &client.receipt else { return };
        let chain = client.session.chain();
        let mut pending = PendingReceipt::new(chain.clone(), request.clone(), accepted);
        let Some(receipt) = attestations.iter().find_map(|attestation| pending.add(attestation)) else { return };
        let verify = |receipt: Receipt| receipt.verify(chain.head().genesis().clone(), Epoch(0)).map(drop);
        for forgery in forgeries(&receipt, attestations, chain) {
            self.checks.reached.insert(Situation::FalseAttestation);
            self.checks.expect(verify(forgery).is_err(), Invariant::CertificatesAreSound, || "a false receipt verifies".to_owned());
        }
        if receipt.epoch > Epoch(0) {
            self.checks.reached.insert(Situation::ReceiptOfLaterEpoch);
        }
        let verified = verify(receipt);
        self.checks.expect(verified.is_ok(), Invariant::CertificatesAreSound, || format!("a true receipt fails: {verified:?}"));
        client.session.unpin_result(request.timestamp);
        client.receipt = None;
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
