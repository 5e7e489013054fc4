//! The client's error type.

use pbft_message::{GenesisError, MARKED_READS_PROTOCOL, RequestRefusal, SequenceNumber, Timestamp};
use pbft_network::BindError;
use pbft_protocol::session::{RequestError, SubmitError};

/// An error from connecting, from a request or from a query.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The genesis is invalid.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The number of addresses differs from the number of replicas.
    #[error("{found} replica addresses are configured for {expected} replicas: give one for each, in replica ID order")]
    AddressCount {
        /// Number of configured addresses.
        found: usize,
        /// Number of replicas.
        expected: usize,
    },
    /// No socket could be opened.
    #[error(transparent)]
    Network(#[from] BindError),
    /// The request was refused and has no effect. With `TooOld`, an earlier attempt may have taken effect. So may one with
    /// `UnknownClient`, if the client was added or revoked at about that time.
    #[error("{0}")]
    Refused(RequestRefusal),
    /// The request took effect once, but its results are no longer kept (R8).
    #[error("the request took effect at sequence number {0}, but its results are no longer kept")]
    ResultGone(SequenceNumber),
    /// The same request is already in flight.
    #[error("the request with timestamp {0} is already in flight")]
    AlreadyInFlight(Timestamp),
    /// No higher timestamp exists.
    #[error("the client has used the highest possible timestamp: use another client key")]
    NoTimestampLeft,
    /// The request timed out while queued behind the in-flight limit. It has no effect.
    #[error("the request was not sent: too many others are in flight")]
    NotSent,
    /// The request timed out before f + 1 replicas agreed, or the operators lowered a limit below its size after it was sent. It
    /// may have taken effect, or may still do so.
    #[error("no answer in time: the outcome of request {timestamp} is unknown; ask for its status")]
    OutcomeUnknown {
        /// The timestamp to query, or to retry unless it comes from [`Client::operation`](crate::Client::operation).
        timestamp: Timestamp,
    },
    /// The call timed out with less than a quorum connected, or a quorum refuses this client.
    /// [`Client::explain`](crate::Client::explain) gives the cause for each replica.
    #[error(
        "no quorum: {connected} replicas are connected, {quorum} are needed{}{}",
        if *.refused > 0 { " (replicas refuse this client's transport key or cluster, or are at their connection limit)" } else { "" },
        .timestamp.map(|timestamp| format!("; the outcome of request {timestamp} is unknown; ask for its status"))
            .unwrap_or_default()
    )]
    NoQuorum {
        /// The timestamp to query or retry, as in `OutcomeUnknown`. `None` if no request can have been sent.
        timestamp: Option<Timestamp>,
        /// Number of connected replicas.
        connected: usize,
        /// The quorum size.
        quorum: usize,
        /// Number of replicas that refuse this client, [for good](crate::Client::is_locked_out) or at a connection limit.
        refused: usize,
    },
    /// No f + 1 replicas gave the same answer to a query in time.
    #[error("the replicas did not agree on an answer in time")]
    NoAgreement,
    /// A read had to be ordered, but the cluster's protocol version could not keep it from writing. It was not sent.
    #[error(
        "this read must be ordered, and under this cluster's protocol version it could then write: have the operators run \
         pbft change version --protocol-version {MARKED_READS_PROTOCOL}, or send it as an ordinary call if you know that it only reads"
    )]
    ReadCouldWrite,
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
}

/// The groups of [`ClientError`]s that call for the same reaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientErrorKind {
    /// The client's configuration is invalid.
    Configuration,
    /// The client has no socket, or is closed.
    Io,
    /// A quorum refuses the client's connections for good, and nothing was sent.
    LockedOut,
    /// The request was refused, or its results are gone. Repeating it cannot help.
    Refused,
    /// Too few replicas answered. Repeating the request can help.
    Unconfirmed,
}

impl ClientError {
    /// The error's group. Take `is_locked_out` from [`Client::is_locked_out`](crate::Client::is_locked_out).
    pub const fn kind(&self, is_locked_out: bool) -> ClientErrorKind {
        match self {
            Self::Genesis(_) | Self::AddressCount { .. } => ClientErrorKind::Configuration,
            Self::Network(_) | Self::Closed => ClientErrorKind::Io,
            Self::NoQuorum { timestamp: None, .. } if is_locked_out => ClientErrorKind::LockedOut,
            Self::Refused(_) | Self::ResultGone(_) | Self::AlreadyInFlight(_) | Self::NoTimestampLeft | Self::ReadCouldWrite => {
                ClientErrorKind::Refused
            }
            Self::NotSent | Self::OutcomeUnknown { .. } | Self::NoQuorum { .. } | Self::NoAgreement => ClientErrorKind::Unconfirmed,
        }
    }

    /// The error of a request that was within the limits when it was first sent. `TooLarge` then proves nothing: the replicas that
    /// refuse may not know yet that it ran, and any of them can have it ordered once the limit is raised again (R2).
    pub(crate) fn after_sending(timestamp: Timestamp, error: RequestError) -> Self {
        match error {
            RequestError::Refused(RequestRefusal::TooLarge { .. }) => Self::OutcomeUnknown { timestamp },
            error => error.into(),
        }
    }

    /// The error's machine-readable name.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Genesis(_) => "Genesis",
            Self::AddressCount { .. } => "AddressCount",
            Self::Network(_) => "Network",
            Self::Refused(refusal) => refusal.name(),
            Self::ResultGone(_) => "ResultGone",
            Self::AlreadyInFlight(_) => "AlreadyInFlight",
            Self::NoTimestampLeft => "NoTimestampLeft",
            Self::NotSent => "NotSent",
            Self::OutcomeUnknown { .. } => "OutcomeUnknown",
            Self::NoQuorum { .. } => "NoQuorum",
            Self::NoAgreement => "NoAgreement",
            Self::ReadCouldWrite => "ReadCouldWrite",
            Self::Closed => "Closed",
        }
    }
}

impl From<RequestError> for ClientError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused(refusal) => Self::Refused(refusal),
            RequestError::ResultGone(sequence) => Self::ResultGone(sequence),
        }
    }
}

impl From<SubmitError> for ClientError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::TooManyInFlight(_) => Self::NotSent,
            SubmitError::AlreadyInFlight(timestamp) => Self::AlreadyInFlight(timestamp),
            SubmitError::Refused(refusal) => Self::Refused(refusal),
            SubmitError::NoTimestampLeft => Self::NoTimestampLeft,
        }
    }
}
