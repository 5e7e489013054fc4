//! Fixtures: keys, signed messages and certificates for a cluster of four replicas and one client.

use pbft_crypto::{Digest, SecretKey, Signature};
use pbft_message::*;
use pbft_samples::first_genesis;
use std::sync::Arc;

pub fn key(number: u64) -> SecretKey {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    SecretKey::from_seed(&seed)
}

pub fn genesis() -> Arc<Genesis> {
    let mut genesis = first_genesis(
        "test",
        (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(100 + id).public() }).collect(),
    );
    genesis.clients = vec![ClientEntry { signing_key: ClientId(key(200).public()), transport_key: key(300).public() }];
    Arc::new(genesis)
}

pub fn authenticator() -> Authenticator {
    Authenticator::new(genesis())
}

pub fn replica(id: u64) -> ReplicaId {
    ReplicaId(id as u32)
}

pub fn signer(id: u64) -> Signer {
    Signer::new(replica(id), *authenticator().domain(), key(id))
}

pub fn request(timestamp: u64) -> Signed<Request> {
    let client = key(200);
    let body =
        Request { client: ClientId(client.public()), timestamp: Timestamp(timestamp), operations: Blobs::new(&[b"operation"]) };
    sign_request(body, authenticator().domain(), &client)
}

pub fn verified_request(timestamp: u64) -> Verified<Signed<Request>> {
    authenticator().verify_requests(vec![request(timestamp)]).pop().unwrap().unwrap()
}

pub const DIGEST: Digest = Digest::from_bytes([7; 32]);

pub fn proposal(view: u64, sequence: u64, digest: Digest, id: u64) -> Signed<PrePrepare> {
    signer(id).sign(PrePrepare { view: View(view), sequence: SequenceNumber(sequence), digest, replica: replica(id) }).into_inner()
}

pub fn prepare(view: u64, sequence: u64, digest: Digest, id: u64) -> Signed<Prepare> {
    signer(id).sign(Prepare { view: View(view), sequence: SequenceNumber(sequence), digest, replica: replica(id) }).into_inner()
}

pub fn commit(view: u64, sequence: u64, digest: Digest, id: u64) -> Signed<Commit> {
    signer(id).sign(Commit { view: View(view), sequence: SequenceNumber(sequence), digest, replica: replica(id) }).into_inner()
}

pub fn header(view: u64, sequence: u64) -> Verified<Signed<PrePrepare>> {
    signer(view % 4).sign(*proposal(view, sequence, DIGEST, view % 4))
}

pub fn prepared(view: u64, sequence: u64) -> PreparedCertificate {
    let backups = (0..4).filter(|id| id % 4 != view % 4).take(2);
    let prepares: Vec<_> = backups.map(|id| signer(id).sign(*prepare(view, sequence, DIGEST, id))).collect();
    Verified::<PreparedCertificate>::assemble(&header(view, sequence), &prepares, &genesis()).unwrap().into_inner()
}

pub fn committed(view: u64, sequence: u64, digest: Digest) -> CommitCertificate {
    let vote = |id: u64| commit(view, sequence, digest, id);
    let commits: Vec<_> = (0..3).map(|id| authenticator().verify_signed(vote(id)).unwrap()).collect();
    Verified::<CommitCertificate>::assemble(&vote(0), &commits, &genesis()).unwrap().into_inner()
}

pub fn view_change(view: u64, id: u64, prepared: Vec<PreparedCertificate>) -> Signed<ViewChange> {
    signer(id).sign(ViewChange { view: View(view), stable: None, prepared, replica: replica(id) }).into_inner()
}

/// The batch's encoding, with one bit flipped in the last request's signature.
pub fn forged_body(batch: &Batch) -> Vec<u8> {
    let mut forged = batch.bytes().to_vec();
    *forged.last_mut().unwrap() ^= 1;
    forged
}

/// The same body with another signature, as a forger would send it.
pub fn with_signature<T: Body>(signed: &Signed<T>, signature: Signature) -> Signed<T> {
    let mut bytes = codec::encode(signed);
    let end = bytes.len() - 64;
    bytes[end..].copy_from_slice(signature.as_bytes());
    codec::decode(&bytes).unwrap()
}

pub fn stable(sequence: u64) -> StableCertificate {
    let vote = |id: u64| Checkpoint { sequence: SequenceNumber(sequence), digest: DIGEST, replica: replica(id) };
    let checkpoints: Vec<_> = (1..4).map(|id| signer(id).sign(vote(id))).collect();
    Verified::<StableCertificate>::assemble(&vote(1), &checkpoints, &genesis()).unwrap().into_inner()
}

/// A valid new-view for view 1, built from the given view changes.
pub fn new_view(changes: Vec<Signed<ViewChange>>) -> Signed<NewView> {
    let plan = NewViewPlan::of(changes.iter().map(|change| &**change)).unwrap();
    let pre_prepares = plan.proposals().map(|(sequence, digest)| proposal(1, sequence.0, digest, 1)).collect();
    signer(1).sign(NewView { view: View(1), view_changes: changes, pre_prepares, replica: ReplicaId(1) }).into_inner()
}
