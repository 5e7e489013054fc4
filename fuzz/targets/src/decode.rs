//! Fuzzes every decoder: no panic, memory proportional to the input, and exactly one encoding per value (R20).

use crate::allocation::within;
use crate::cluster::cluster;
use pbft_message::{
    Batch, Blob, Checkpoint, CheckpointState, ClientMessage, ClusterOperation, Commit, CommitCertificate, Envelope, Evidence,
    FetchState, Genesis, HandOff, Hello, Message, NULL_DIGEST, NewView, PrePrepare, Prepare, PreparedCertificate, Proposal,
    Receipt, ReplicaMessage, ReplicaReport, Reply, Request, Signed, StableCertificate, StateReply, Status, ViewChange,
    batch_digest, codec,
};
use pbft_protocol::agreement::Record;
use pbft_services::kv::{Command, EventPage, FetchQuestion, KvResult, Operation, Query, Response, StoreError, WatchAnswer};
use serde::{Serialize, de::DeserializeOwned};

/// Memory allowed for any input. A decoder may preallocate 1 MiB for a list from its claimed length, and lists nest.
const BASE_MEMORY: usize = 4 << 20;
/// Additional memory allowed per input byte.
const MEMORY_PER_BYTE: usize = 64;

pub fn run(data: &[u8]) {
    let decoders: [fn(&[u8]); 36] = [
        canonical::<Message>,
        canonical::<ClientMessage>,
        canonical::<ReplicaMessage>,
        canonical::<Hello>,
        canonical::<Record>,
        canonical::<Genesis>,
        canonical::<Evidence>,
        canonical::<Status>,
        canonical::<Signed<Request>>,
        canonical::<Signed<PrePrepare>>,
        canonical::<Signed<Prepare>>,
        canonical::<Signed<Commit>>,
        canonical::<Signed<Checkpoint>>,
        canonical::<Signed<ViewChange>>,
        canonical::<Signed<NewView>>,
        canonical::<PreparedCertificate>,
        canonical::<CommitCertificate>,
        canonical::<StableCertificate>,
        canonical::<CheckpointState>,
        canonical::<FetchState>,
        canonical::<StateReply>,
        canonical::<Reply>,
        canonical::<ReplicaReport>,
        canonical::<HandOff>,
        canonical::<Receipt>,
        canonical::<Query>,
        canonical::<EventPage>,
        canonical::<FetchQuestion>,
        canonical::<WatchAnswer>,
        canonical::<Result<Response, StoreError>>,
        envelope,
        cluster_operation,
        command,
        operation,
        result,
        body,
    ];
    for decoder in decoders {
        within(BASE_MEMORY + MEMORY_PER_BYTE * data.len(), || decoder(data));
    }
}

fn canonical<T: Serialize + DeserializeOwned>(data: &[u8]) {
    if let Ok(value) = codec::decode::<T>(data) {
        assert_eq!(codec::encode(&value), data, "two encodings of one {}", std::any::type_name::<T>());
    }
}

fn envelope(data: &[u8]) {
    assert_eq!(Envelope::decode_shared(&Blob::from(data)).ok(), Envelope::decode(data).ok());
}

fn cluster_operation(data: &[u8]) {
    if let Some(operation) = ClusterOperation::decode(data) {
        assert_eq!(operation.encode(), data);
    }
}

fn command(data: &[u8]) {
    if let Some(command) = Command::decode(data) {
        assert_eq!(command.encode(), data);
    }
}

fn operation(data: &[u8]) {
    if let Ok(operation) = Operation::decode(data) {
        assert_eq!(operation.encode(), data);
    }
}

fn result(data: &[u8]) {
    if let Ok(result) = KvResult::decode(data) {
        assert_eq!(result.encode(), data);
    }
}

/// Any bytes are a batch body with the digest of those bytes, and a valid batch encodes back to them.
fn body(data: &[u8]) {
    let digest = if data.is_empty() { NULL_DIGEST } else { batch_digest(data) };
    let proposal = cluster().authenticator.verify_body(Blob::from(data));
    assert_eq!(proposal.digest(), digest);
    if let Proposal::Valid(batch) = proposal {
        let again = Batch::of_verified(batch.time(), batch.verified_requests().collect());
        assert_eq!(&**again.bytes(), data);
    }
}
