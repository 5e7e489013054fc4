//! Messages between clients and replicas.

use crate::{
    Attestation, Blob, Blobs, ChangeError, ClientId, ClusterAction, Epoch, Evidence, FastPathReport, Fetch, FetchAnswer, HandOff,
    LinkReport, Posting, Read, ReadAnswer, RelayedAnswer, RelayedQuery, ReplicaReport, Request, RequestRefusal, SequenceNumber,
    Signed, TimeoutReport, Timestamp, View,
};
use pbft_crypto::{Digest, PublicKey, Signature};
use serde::{Deserialize, Serialize};

/// The reserved id of a [`ClientMessage::Report`] query whose sender waits for a stable checkpoint (R9).
pub const CHECKPOINT_QUERY: u64 = u64::MAX;

/// A message from a client to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientMessage {
    /// A request to be ordered.
    Request(Signed<Request>),
    /// Asks for a request's outcome. The replica answers from its own client table, without ordering the query.
    RequestStatus {
        /// A query id, echoed in the answer.
        query: u64,
        /// The client.
        client: ClientId,
        /// The request's timestamp.
        timestamp: Timestamp,
    },
    /// Asks for the replica's status report.
    Report {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks for the evidence that the replica holds.
    Evidence {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks for the timestamp above which a client should continue after [`RequestRefusal::TooOld`] (R8).
    TimestampFloor {
        /// A query id, echoed in the answer.
        query: u64,
        /// The client.
        client: ClientId,
    },
    /// Asks for the replica's round-trip times.
    Links {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks for the hand-offs that lead on from an epoch (R22).
    HandOffs {
        /// A query id, echoed in the answer.
        query: u64,
        /// The newest epoch that the client knows.
        known: Epoch,
    },
    /// Asks the replica to check an action and to sign [`Ready`](crate::Ready) for it (R22).
    Ready {
        /// A query id, echoed in the answer.
        query: u64,
        /// The action.
        action: ClusterAction,
    },
    /// Asks for the evidence that the replica holds from earlier epochs.
    PastEvidence {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks the replica's service a question, without ordering (R26).
    ServiceQuery {
        /// A query id, echoed in the answer.
        query: u64,
        /// The question, in the service's encoding.
        question: Blob,
    },
    /// Asks the replica to sign an [`Attestation`] as soon as it has executed a request (R27).
    Attest {
        /// A query id, echoed in the answer.
        query: u64,
        /// The request's client.
        client: ClientId,
        /// The request's timestamp.
        timestamp: Timestamp,
    },
    /// Asks for the results of read-only operations, without ordering (R21).
    Read(Read),
    /// Asks for the addresses at which replicas reach each other, which a new replica needs.
    Addresses {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks how the most recent batches were committed (R31).
    FastPath {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks for the replica's timeout, and the reasons why it is raised.
    Timeout {
        /// A query id, echoed in the answer.
        query: u64,
    },
    /// Asks for a page of the service's data, without ordering (R34).
    Fetch(Fetch),
    /// Asks for the operators' postings that the replica has saved (R36).
    Postings {
        /// A query id, echoed in the answer.
        query: u64,
        /// A posting to add. A later answer lists it, once it is saved.
        new: Option<Box<Posting>>,
    },
    /// Asks the replica to carry a query to another replica, which the client cannot reach (R19).
    Relay {
        /// A query id, echoed in the answer.
        query: u64,
        /// The other replica's transport key.
        to: PublicKey,
        /// The query for it.
        relayed: RelayedQuery,
    },
}

/// A message from a replica to a client. Unsigned: the connection authenticates it (R2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaMessage {
    /// Results of executed requests of one client.
    Replies(Vec<Reply>),
    /// The replica did not accept the request.
    Refused {
        /// The request's client.
        client: ClientId,
        /// Its timestamp.
        timestamp: Timestamp,
        /// The view the replica is in.
        view: View,
        /// The reason.
        refusal: RequestRefusal,
    },
    /// Answer to [`ClientMessage::RequestStatus`].
    RequestStatus {
        /// The query id.
        query: u64,
        /// The request's state at this replica.
        state: RequestState,
    },
    /// Answer to [`ClientMessage::Report`].
    Report {
        /// The query id.
        query: u64,
        /// The replica's status.
        report: Box<ReplicaReport>,
    },
    /// Answer to [`ClientMessage::Evidence`].
    Evidence {
        /// The query id.
        query: u64,
        /// The evidence that the replica holds.
        evidence: Vec<Evidence>,
    },
    /// Answer to [`ClientMessage::TimestampFloor`].
    TimestampFloor {
        /// The query id.
        query: u64,
        /// The floor; 0 if the replica remembers no request of the client.
        floor: Timestamp,
    },
    /// Answer to [`ClientMessage::Links`].
    Links {
        /// The query id.
        query: u64,
        /// The report.
        report: LinkReport,
    },
    /// The replica's epoch. It is sent unasked: on each new connection after epoch 0, and at each change (R22).
    Epoch(Epoch),
    /// Answer to [`ClientMessage::HandOffs`].
    HandOffs {
        /// The query id.
        query: u64,
        /// The first page of them.
        hand_offs: Vec<HandOff>,
    },
    /// Answer to [`ClientMessage::Ready`].
    Ready {
        /// The query id.
        query: u64,
        /// The replica's signature, or its objection.
        answer: Result<Signature, ChangeError>,
    },
    /// Answer to [`ClientMessage::PastEvidence`].
    PastEvidence {
        /// The query id.
        query: u64,
        /// Each proof with its epoch.
        evidence: Vec<(Epoch, Evidence)>,
    },
    /// Answer to [`ClientMessage::ServiceQuery`].
    ServiceAnswer {
        /// The query id.
        query: u64,
        /// The answer, in the service's encoding.
        answer: Blob,
    },
    /// Answer to [`ClientMessage::Attest`].
    Attestation {
        /// The query id.
        query: u64,
        /// The replica's statement, signed in its current epoch.
        attestation: Signed<Attestation>,
    },
    /// Answer to [`ClientMessage::Read`].
    Read(ReadAnswer),
    /// Answer to [`ClientMessage::Addresses`].
    Addresses {
        /// The query id.
        query: u64,
        /// The addresses.
        addresses: PeerAddresses,
    },
    /// Answer to [`ClientMessage::FastPath`].
    FastPath {
        /// The query id.
        query: u64,
        /// The report.
        report: FastPathReport,
    },
    /// Answer to [`ClientMessage::Timeout`].
    Timeout {
        /// The query id.
        query: u64,
        /// The report. It has the default value while the replica starts.
        report: TimeoutReport,
    },
    /// Answer to [`ClientMessage::Fetch`].
    Fetched {
        /// The query id.
        query: u64,
        /// The answer.
        answer: FetchAnswer,
    },
    /// Answer to [`ClientMessage::Postings`].
    Postings {
        /// The query id.
        query: u64,
        /// The current postings.
        postings: Vec<Posting>,
    },
    /// The view that the replica has entered. It is sent unasked, so that a client finds each new primary at once (R2).
    View(View),
    /// Answer to [`ClientMessage::Relay`].
    Relayed {
        /// The query id.
        query: u64,
        /// The transport key of the replica that was asked.
        from: PublicKey,
        /// That replica's signed answer.
        answer: RelayedAnswer,
    },
}

/// The addresses in a replica's `config.toml`. They are only hints, because every connection checks its peer's key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAddresses {
    /// The `host:port` of every replica of the genesis, in order of replica id.
    pub replicas: Vec<String>,
    /// Whether this replica serves clients on a separate port.
    pub has_client_port: bool,
}

/// A replica's reply to an ordered request (R2). Two replies match if all fields but `view` are equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The configuration epoch.
    pub epoch: Epoch,
    /// The view that the replica is in.
    pub view: View,
    /// The client.
    pub client: ClientId,
    /// The request's timestamp.
    pub timestamp: Timestamp,
    /// The request's digest.
    pub request: Digest,
    /// The sequence number of the request's batch.
    pub sequence: SequenceNumber,
    /// The request's outcome.
    pub outcome: Outcome,
}

/// The outcome of an ordered request, identical at every correct replica (R4, R8).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// One result for each operation.
    Executed(Blobs),
    /// The request had no effect.
    Refused(RequestRefusal),
    /// The request was executed once, but its results are no longer cached (R8).
    ExecutedResultGone,
}

/// The state of a request at one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestState {
    /// The replica has executed the request.
    Executed {
        /// The sequence number of the request's batch.
        sequence: SequenceNumber,
        /// The request's digest.
        request: Digest,
        /// The request's outcome.
        outcome: Outcome,
    },
    /// The replica has not executed the request, but may still do so.
    NotExecuted,
    /// The timestamp is below the window of remembered requests. The request may have run, but cannot run any more.
    TooOld,
    /// The client is not authorised.
    UnknownClient,
}
