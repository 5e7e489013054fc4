//! The messages that replicas and clients exchange: wire types, their canonical encoding, and signature checking.
//!
//! Received data is [`Signed`] or a bare certificate. Only an [`Authenticator`] turns it into a [`Verified`] value, which cannot be
//! decoded or constructed directly.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod access_event;
mod agreement;
mod assemble;
mod authenticator;
mod batch;
mod blob;
mod blobs;
pub mod call;
mod certificate;
mod client;
mod client_edits;
mod client_question;
pub mod codec;
mod envelope;
mod epoch;
mod evidence;
mod fetch;
mod genesis;
mod genesis_name;
mod genesis_settings;
mod hazard;
mod hello;
mod hex_lines;
mod ids;
mod invalid;
mod membership;
mod pace;
mod plan;
mod policy;
mod posting;
mod program_status;
mod read;
mod receipt;
mod recovery;
mod refusal;
mod relay;
mod relay_signing;
mod report;
mod request;
#[doc(hidden)]
pub mod round;
mod signature_cache;
mod signed;
mod state;
mod statement;
mod transfer;
mod versions;
mod wire;

#[doc(hidden)]
pub use access_event::AccessEvent;
pub use agreement::{Checkpoint, Commit, NewView, PrePrepare, Prepare, Status, ViewChange};
pub use authenticator::Authenticator;
pub use batch::{Batch, InvalidBatch, NULL_DIGEST, batch_digest};
pub use blob::Blob;
pub use blobs::Blobs;
pub use certificate::{CommitCertificate, PreparedCertificate, SignatureList, StableCertificate};
pub use client::{CHECKPOINT_QUERY, ClientMessage, Outcome, PeerAddresses, ReplicaMessage, Reply, RequestState};
pub use client_edits::ClientEdits;
pub use client_question::ClientQuestion;
pub use envelope::Envelope;
pub use epoch::{
    Address, Amendment, Approval, Chain, ChainError, Change, ChangeError, ClusterAction, ClusterOperation, Configuration,
    DEFAULT_QUOTA_BYTES, HandOff, JoiningReplica, MAX_EPOCH, MAX_NAME_BYTES, OrganisationChange, QUOTA_BYTES, Ready,
    ServiceSettings, SignedChange, Succession,
};
pub use evidence::{Evidence, EvidenceKind, Lie};
pub use fetch::{Fetch, FetchAnswer, MAX_FETCH_BYTES};
pub use genesis::{
    ClientEntry, Genesis, GenesisError, MAX_KEY_BYTES, MAX_VALUE_BYTES, MIN_REPLICAS, Parameters, ReplicaEntry, ServiceParameters,
};
pub use genesis_name::GenesisName;
pub use hazard::Hazard;
pub use hello::{Hello, HelloRefused, Role, alpn};
pub use ids::{ClientId, Epoch, ReplicaId, SequenceNumber, Timestamp, View};
pub use invalid::Invalid;
pub use membership::{ClientRole, ClientStatus, MembershipError, MembershipOperation, MembershipResult};
pub use pace::Pace;
pub use plan::{NewViewPlan, TooManyFaults};
pub use policy::{PolicyChange, PolicyRefusal};
#[doc(hidden)]
pub use posting::board::{Board, BoardContext, PendingChange};
pub use posting::{PostedChange, Posting, Revisions, WithdrawalError};
#[doc(hidden)]
pub use program_status::{Claim, Incident, PROGRAM_QUESTION, ProgramObstacle, ProgramStatus};
pub use read::{MAX_READ_BYTES, Read, ReadAnswer};
pub use receipt::{Attestation, InvalidReceipt, Receipt};
pub use recovery::{RecoveryResponse, Votes};
pub use refusal::RequestRefusal;
pub use relay::{Relay, RelayedAnswer, RelayedQuery};
pub use report::{Awaited, Condition, FastPathReport, LinkReport, PeerReport, ReplicaReport, TimeoutCause, TimeoutReport};
pub use request::Request;
pub use signed::{Body, Domain, Party, Signed, Signer, Verified, sign_request};
pub use state::{CheckpointState, ChunkPiece, FetchState, OutlinePage, StatePart, StateReply};
pub use statement::{Statement, StatementKey, StatementKind};
pub use transfer::{Descriptor, Item, LARGE_BODY_BYTES, Notice};
pub use versions::{
    CLIENT_CHANGES_PROTOCOL, FAST_PATH_PROTOCOL, FIXED_ENVIRONMENT_PROTOCOL, MARKED_READS_PROTOCOL, NEWEST_DEFAULT_SERVICE,
    NEWEST_PROTOCOL, ORDERED_WITHDRAWALS_PROTOCOL, ORGANISATIONS_PROTOCOL, PROGRAM_STORE_VERSION, PROTOCOL_VERSION,
    ROTATION_PROTOCOL, ROUNDS_PROTOCOL, SAFEGUARDS_PROTOCOL, WIRE_VERSIONS,
};
pub use wire::{Message, Proposal, VerifiedMessage};
