//! The reasons for which a message fails verification.

use crate::RequestRefusal;

/// The reason why a signed message was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// A signature does not verify (R1, R20).
    #[error("a signature does not verify")]
    BadSignature,
    /// The signer is not a replica of this cluster.
    #[error("signed by a replica that is not in the genesis")]
    UnknownReplica,
    /// The signer is not the replica that sent the message.
    #[error("the signer is not the sender")]
    NotTheSender,
    /// A pre-prepare or new-view is not signed by the view's primary, or a prepare that must be a backup's is (R4, R5, R12).
    #[error("the signer has the wrong role in this view")]
    WrongRole,
    /// A certificate has the wrong number of signers, or they are repeated or unsorted (R5, R6, R9).
    #[error("a certificate has the wrong number of signers, or they are repeated or out of order")]
    BadCertificate,
    /// A view change is malformed (R11).
    #[error("invalid view change: {0}")]
    BadViewChange(&'static str),
    /// A new-view is malformed (R12). This excludes the check in [`NewView::follows`](crate::NewView::follows).
    #[error("invalid new-view: {0}")]
    BadNewView(&'static str),
    /// The body does not match the digest in the header or certificate.
    #[error("the body does not match its digest")]
    WrongBody,
    /// The evidence does not prove a fault (R17).
    #[error("the evidence proves nothing: {0}")]
    NoEvidence(&'static str),
    /// A request is empty or exceeds a limit.
    #[error("{0}")]
    BadRequest(RequestRefusal),
}

impl Invalid {
    /// The reason as a metric label.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::BadSignature => "bad_signature",
            Self::UnknownReplica => "unknown_replica",
            Self::NotTheSender => "not_the_sender",
            Self::WrongRole => "wrong_role",
            Self::BadCertificate => "bad_certificate",
            Self::BadViewChange(_) => "bad_view_change",
            Self::BadNewView(_) => "bad_new_view",
            Self::WrongBody => "wrong_body",
            Self::NoEvidence(_) => "no_evidence",
            Self::BadRequest(_) => "bad_request",
        }
    }
}
