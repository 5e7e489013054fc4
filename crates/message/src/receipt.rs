//! Receipts: proofs, for anyone who has the genesis, that a request was executed with a given result (R27).

mod error;
mod text;

pub use error::InvalidReceipt;

use crate::{
    Blobs, Body, Chain, ClientId, Configuration, Domain, Epoch, Genesis, HandOff, Party, ReplicaId, Request, SequenceNumber,
    SignatureList, Signed, Timestamp, Verified, codec,
};
use pbft_crypto::{Digest, Signature, SignedDigest, verify};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A replica's statement that it has executed a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attestation {
    /// The request's client.
    pub client: ClientId,
    /// The request's timestamp.
    pub timestamp: Timestamp,
    /// The request's digest.
    pub request: Digest,
    /// The sequence number of the request's batch.
    pub sequence: SequenceNumber,
    /// The [digest of the results](Self::results_digest).
    pub results: Digest,
    /// The signer.
    pub replica: ReplicaId,
}

impl Body for Attestation {
    const TYPE: u8 = 9;

    fn signer(&self) -> Party {
        Party::Replica(self.replica)
    }
}

impl Attestation {
    /// The digest of a request's results.
    pub fn results_digest(results: &Blobs) -> Digest {
        Digest::of("pbft results", &[&codec::encode(results)])
    }

    /// Whether `signature` is that of the named replica, in this configuration.
    pub fn is_signed(&self, signature: Signature, configuration: &Configuration) -> bool {
        let digest = configuration.domain().body_digest(self);
        let signer = configuration.amended().replica(self.replica);
        signer.is_some_and(|signer| verify(&SignedDigest { key: signer.signing_key, digest, signature }).is_ok())
    }
}

/// A request, its results, and the signatures of f + 1 replicas that executed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The cluster id.
    pub cluster: Digest,
    /// The epoch in which the replicas signed. The request ran in this epoch or an earlier one.
    pub epoch: Epoch,
    /// The request, with its client's signature.
    pub request: Signed<Request>,
    /// The sequence number of the request's batch.
    pub sequence: SequenceNumber,
    /// One result for each operation.
    pub results: Blobs,
    /// Each replica's signature on its [`Attestation`].
    pub signatures: SignatureList,
    /// The hand-offs from the genesis to `epoch`.
    pub hand_offs: Vec<HandOff>,
}

impl Receipt {
    /// Checks the receipt against a genesis. The retired keys of an epoch could forge its receipts, so epochs below `min_epoch`
    /// are refused.
    pub fn verify(self, genesis: Arc<Genesis>, min_epoch: Epoch) -> Result<Verified<Self>, InvalidReceipt> {
        let start = Chain::new(genesis);
        if self.cluster != start.cluster_id() {
            return Err(InvalidReceipt::OtherCluster { named: self.cluster, expected: start.cluster_id() });
        }
        if self.epoch < min_epoch {
            return Err(InvalidReceipt::OldEpoch { epoch: self.epoch, min_epoch });
        }
        let chain = start.extend(&self.hand_offs)?;
        if chain.epoch() != self.epoch || chain.hand_offs().len() != self.hand_offs.len() {
            return Err(InvalidReceipt::WrongHandOffs { epoch: self.epoch, found: self.hand_offs.len() });
        }
        let digest = self.request.digest(&self.request_domain());
        verify(&SignedDigest { key: self.request.client.0, digest, signature: self.request.signature() })
            .map_err(|_| InvalidReceipt::BadRequestSignature)?;
        self.check_signatures(chain.head())?;
        Ok(Verified::new(self))
    }

    /// The statement that `replica` must have signed.
    pub fn attestation(&self, replica: ReplicaId) -> Attestation {
        let Request { client, timestamp, .. } = *self.request;
        let (request, results) = (self.request.digest(&self.request_domain()), Attestation::results_digest(&self.results));
        Attestation { client, timestamp, request, sequence: self.sequence, results, replica }
    }

    const fn request_domain(&self) -> Domain {
        Domain { cluster: self.cluster, epoch: Epoch(0) }
    }

    fn check_signatures(&self, configuration: &Configuration) -> Result<(), InvalidReceipt> {
        let (attestation, mut signers) = (self.attestation(ReplicaId(0)), BTreeSet::new());
        for &(replica, signature) in &self.signatures {
            if configuration.amended().replica(replica).is_none() {
                return Err(InvalidReceipt::UnknownSigner { replica, epoch: self.epoch });
            }
            if !signers.insert(replica) {
                return Err(InvalidReceipt::RepeatedSigner(replica));
            }
            if !(Attestation { replica, ..attestation }).is_signed(signature, configuration) {
                return Err(InvalidReceipt::BadSignature { replica, epoch: self.epoch });
            }
        }
        let (found, required) = (signers.len(), configuration.amended().weak_quorum());
        if found < required { Err(InvalidReceipt::TooFewSigners { found, required }) } else { Ok(()) }
    }
}
