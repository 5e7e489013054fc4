//! Collects the replicas' attestations into a receipt (R27).

use super::Accepted;
use pbft_message::{Attestation, Blobs, Chain, Receipt, ReplicaId, Request, Signed};

/// A receipt that has too few signatures so far. It belongs to one epoch.
#[derive(Clone, Debug)]
pub struct PendingReceipt {
    chain: Chain,
    receipt: Receipt,
    /// The statement to be signed, whichever replica it names.
    expected: Attestation,
}

impl PendingReceipt {
    /// Starts the receipt of an accepted request, for the replicas of the chain's newest epoch to sign.
    pub fn new(chain: Chain, request: Signed<Request>, accepted: &Accepted) -> Self {
        let receipt = Receipt {
            cluster: chain.cluster_id(),
            epoch: chain.epoch(),
            request,
            sequence: accepted.sequence,
            results: Blobs::new(&accepted.results),
            signatures: Vec::new(),
            hand_offs: chain.hand_offs().to_vec(),
        };
        Self { chain, expected: receipt.attestation(ReplicaId(0)), receipt }
    }

    /// The chain whose newest replicas sign.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Adds an attestation if it is valid and new. Returns the receipt once f + 1 replicas have signed.
    pub fn add(&mut self, attestation: &Signed<Attestation>) -> Option<Receipt> {
        let (replica, signature, signatures) = (attestation.replica, attestation.signature(), &mut self.receipt.signatures);
        if let Err(place) = signatures.binary_search_by_key(&replica, |(signer, _)| *signer)
            && (Attestation { replica, ..self.expected }).is_signed(signature, self.chain.head())
        {
            signatures.insert(place, (replica, signature));
        }
        (signatures.len() >= self.chain.head().amended().weak_quorum()).then(|| self.receipt.clone())
    }
}
