//! Messages between replicas, before and after verification.

use crate::{
    Batch, Blob, Chain, Checkpoint, Commit, CommitCertificate, Descriptor, Evidence, FetchState, HandOff, InvalidBatch,
    LARGE_BODY_BYTES, NULL_DIGEST, NewView, Notice, Pace, PrePrepare, Prepare, RecoveryResponse, Relay, Request, Signed,
    StableCertificate, StateReply, Status, Verified, View, ViewChange, WIRE_VERSIONS, batch_digest,
};
use pbft_crypto::{Digest, Signature};
use serde::{Deserialize, Serialize};

/// A message between replicas, as sent on the wire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A proposal with its body; the body of the null request is empty.
    PrePrepare {
        /// The signed header.
        header: Signed<PrePrepare>,
        /// The batch.
        body: Blob,
    },
    /// A prepare with the primary's signature on the matching header, which lets backups detect equivocation (R5).
    Prepare {
        /// The vote.
        prepare: Signed<Prepare>,
        /// The primary's signature. It is checked only if the digest differs from the expected one.
        pre_prepare: Signature,
    },
    /// A commit.
    Commit(Signed<Commit>),
    /// A checkpoint.
    Checkpoint(Signed<Checkpoint>),
    /// A view change.
    ViewChange(Signed<ViewChange>),
    /// A new-view. Any replica may forward it.
    NewView(Signed<NewView>),
    /// Before protocol version 3: the sender wishes for the next view (R10).
    Suspect {
        /// The suspected view.
        view: View,
    },
    /// Before protocol version 3: a sign that the primary is alive (R10).
    Heartbeat {
        /// The primary's view.
        view: View,
        /// Increases with each heartbeat in the view.
        counter: u64,
    },
    /// The sender's progress.
    Status(Status),
    /// A forwarded client request.
    Request(Signed<Request>),
    /// Asks for the body of a batch.
    FetchBody {
        /// The batch's digest.
        digest: Digest,
    },
    /// The body of a batch.
    Body(Blob),
    /// A committed batch (R6).
    Committed {
        /// The proof of commitment.
        certificate: CommitCertificate,
        /// The batch.
        body: Blob,
    },
    /// A stable checkpoint (R9).
    Stable(StableCertificate),
    /// Proof that a replica is faulty (R17).
    Evidence(Evidence),
    /// A state transfer request (R14).
    FetchState(FetchState),
    /// A state transfer reply (R14).
    State(StateReply),
    /// The receiver's own earlier votes, sent to it during recovery (R16).
    Witness(Box<RecoveryResponse>),
    /// A hint about a large body (R24).
    Notice(Notice),
    /// The certificate of a committed batch, without its large body (R24).
    Certified(CommitCertificate),
    /// Consecutive hand-offs. They are valid in any epoch (R22).
    HandOffs(Vec<HandOff>),
    /// Asks for the hand-offs that lead on from the sender's epoch (R22).
    FetchHandOffs,
    /// The sender's wishes about the next primary (R10).
    Pace(Pace),
    /// A client's query or its answer, which one replica carries for another. It is valid in any epoch (R19).
    Relay(Relay),
    /// An empty message from a future wire version, for the upgrade test (`--cfg pbft_next_wire`).
    #[cfg(pbft_next_wire)]
    Note,
}

impl Message {
    /// The lowest supported wire version that has this message. It is not sent to peers with a lower version.
    pub const fn wire_version(&self) -> u16 {
        match self {
            #[cfg(pbft_next_wire)]
            Self::Note => 10,
            _ => *WIRE_VERSIONS.start(),
        }
    }

    /// The message's name, for logs and metrics.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::PrePrepare { .. } => "pre-prepare",
            Self::Prepare { .. } => "prepare",
            Self::Commit(_) => "commit",
            Self::Checkpoint(_) => "checkpoint",
            Self::ViewChange(_) => "view-change",
            Self::NewView(_) => "new-view",
            Self::Suspect { .. } => "suspect",
            Self::Heartbeat { .. } => "heartbeat",
            Self::Status(_) => "status",
            Self::Request(_) => "request",
            Self::FetchBody { .. } => "fetch-body",
            Self::Body(_) => "body",
            Self::Committed { .. } => "committed",
            Self::Stable(_) => "stable",
            Self::Evidence(_) => "evidence",
            Self::FetchState(_) => "fetch-state",
            Self::State(_) => "state",
            Self::Witness(_) => "witness",
            Self::Notice(_) => "notice",
            Self::Certified(_) => "certified",
            Self::HandOffs(_) | Self::FetchHandOffs => "hand-offs",
            Self::Pace(_) => "pace",
            Self::Relay(_) => "relay",
            #[cfg(pbft_next_wire)]
            Self::Note => "note",
        }
    }

    /// The digest that names this message's transfer, if it carries a large body.
    pub fn transfer_digest(&self) -> Option<Digest> {
        match self {
            Self::PrePrepare { header, body } if body.len() >= LARGE_BODY_BYTES => Some(header.digest),
            Self::Body(body) if body.len() >= LARGE_BODY_BYTES => Some(batch_digest(body)),
            Self::Request(request) if request.size() >= LARGE_BODY_BYTES => Some(Descriptor::of_request(request).digest),
            _ => None,
        }
    }
}

/// The result of checking a proposal's body (R4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// The null request.
    Null,
    /// A batch with every client's signature checked.
    Valid(Verified<Batch>),
    /// A body that no correct primary proposes.
    Invalid(InvalidBatch),
}

impl Proposal {
    /// The body's digest.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Null => NULL_DIGEST,
            Self::Valid(batch) => batch.digest(),
            Self::Invalid(invalid) => invalid.digest(),
        }
    }
}

/// A [`Message`] whose signatures have been checked. Unsigned messages are authenticated by their connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VerifiedMessage {
    /// See [`Message::PrePrepare`]. The body's digest is the header's.
    PrePrepare {
        /// The signed header.
        header: Verified<Signed<PrePrepare>>,
        /// The body.
        body: Proposal,
    },
    /// See [`Message::Prepare`].
    Prepare {
        /// The vote.
        prepare: Verified<Signed<Prepare>>,
        /// The primary's signature, not yet checked.
        pre_prepare: Signature,
    },
    /// See [`Message::Commit`].
    Commit(Verified<Signed<Commit>>),
    /// See [`Message::Checkpoint`].
    Checkpoint(Verified<Signed<Checkpoint>>),
    /// See [`Message::ViewChange`]. Valid under R11.
    ViewChange(Verified<Signed<ViewChange>>),
    /// See [`Message::NewView`]. Its signatures and certificates are valid; the core checks [`NewView::follows`].
    NewView(Verified<Signed<NewView>>),
    /// See [`Message::Suspect`].
    Suspect {
        /// The suspected view.
        view: View,
    },
    /// See [`Message::Heartbeat`].
    Heartbeat {
        /// The primary's view.
        view: View,
        /// Increases with each heartbeat in the view.
        counter: u64,
    },
    /// See [`Message::Status`].
    Status(Status),
    /// See [`Message::Request`].
    Request(Verified<Signed<Request>>),
    /// See [`Message::FetchBody`].
    FetchBody {
        /// The batch's digest.
        digest: Digest,
    },
    /// See [`Message::Body`].
    Body(Proposal),
    /// See [`Message::Committed`] and [`Message::Certified`]. The body's digest is the certificate's.
    Committed {
        /// The proof of commitment.
        certificate: Verified<CommitCertificate>,
        /// The batch, or `None` for the null request or a body that was not sent.
        body: Option<Verified<Batch>>,
    },
    /// See [`Message::Stable`].
    Stable(Verified<StableCertificate>),
    /// See [`Message::Evidence`].
    Evidence(Verified<Evidence>),
    /// See [`Message::FetchState`].
    FetchState(FetchState),
    /// See [`Message::State`].
    State(StateReply),
    /// See [`Message::Witness`]. Only the outer signature of each vote is checked.
    Witness(Box<Verified<RecoveryResponse>>),
    /// See [`Message::Notice`].
    Notice(Notice),
    /// The receiver's chain, extended by [`Message::HandOffs`].
    HandOffs(Chain),
    /// See [`Message::Pace`].
    Pace(Pace),
}

impl VerifiedMessage {
    /// The valid batch in this message, if any.
    pub(crate) const fn batch(&self) -> Option<&Verified<Batch>> {
        match self {
            Self::PrePrepare { body: Proposal::Valid(batch), .. }
            | Self::Body(Proposal::Valid(batch))
            | Self::Committed { body: Some(batch), .. } => Some(batch),
            _ => None,
        }
    }
}
