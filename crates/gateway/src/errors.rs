//! etcd's errors, which clients recognise by their exact code and text, and the mapping of the cluster's errors to them.

use pbft_client::ClientError;
use pbft_kv::{Error, SealError};
use pbft_message::RequestRefusal;
use pbft_services::kv::{AuthError, Denial, Refusal, StoreError};
use tonic::{Code, Status};

/// An error that etcd defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EtcdError {
    EmptyKey,
    KeyNotFound,
    ValueProvided,
    LeaseProvided,
    TooManyOperations,
    DuplicateKey,
    InvalidSortOption,
    RequestTooLarge,
    Compacted,
    FutureRevision,
    NoSpace,
    TooManyRequests,
    LeaseNotFound,
    LeaseExists,
    TtlTooLarge,
    PermissionDenied,
    AuthNotEnabled,
    AuthFailed,
    EmptyUser,
    InvalidToken,
    PermissionNotGiven,
    BadTransferee,
    NoLeader,
    Stopped,
    /// The outcome is unknown. etcd's clients do not resend a write after this error.
    TimedOut,
}

impl EtcdError {
    /// Logs the option that a request has exceeded. The error cannot name it, because clients compare its text.
    pub(crate) fn exceeding(self, option: &str) -> Self {
        tracing::warn!(event = "limit_exceeded", option, "a request exceeds a limit of the gateway");
        self
    }
}

impl From<EtcdError> for Status {
    fn from(error: EtcdError) -> Self {
        let (code, text) = match error {
            EtcdError::EmptyKey => (Code::InvalidArgument, "key is not provided"),
            EtcdError::KeyNotFound => (Code::InvalidArgument, "key not found"),
            EtcdError::ValueProvided => (Code::InvalidArgument, "value is provided"),
            EtcdError::LeaseProvided => (Code::InvalidArgument, "lease is provided"),
            EtcdError::TooManyOperations => (Code::InvalidArgument, "too many operations in txn request"),
            EtcdError::DuplicateKey => (Code::InvalidArgument, "duplicate key given in txn request"),
            EtcdError::InvalidSortOption => (Code::InvalidArgument, "invalid sort option"),
            EtcdError::RequestTooLarge => (Code::InvalidArgument, "request is too large"),
            EtcdError::Compacted => (Code::OutOfRange, "mvcc: required revision has been compacted"),
            EtcdError::FutureRevision => (Code::OutOfRange, "mvcc: required revision is a future revision"),
            EtcdError::NoSpace => (Code::ResourceExhausted, "mvcc: database space exceeded"),
            // etcd's Go client knows etcd's own error by its text, and ends its watches for good after it.
            EtcdError::TooManyRequests => return gateway_error(Code::Unavailable, "too many requests; the call had no effect"),
            EtcdError::LeaseNotFound => (Code::NotFound, "requested lease not found"),
            EtcdError::LeaseExists => (Code::FailedPrecondition, "lease already exists"),
            EtcdError::TtlTooLarge => (Code::OutOfRange, "too large lease TTL"),
            EtcdError::PermissionDenied => (Code::PermissionDenied, "permission denied"),
            EtcdError::AuthNotEnabled => (Code::FailedPrecondition, "authentication is not enabled"),
            EtcdError::AuthFailed => (Code::InvalidArgument, "authentication failed, invalid user ID or password"),
            EtcdError::EmptyUser => (Code::InvalidArgument, "user name is empty"),
            EtcdError::InvalidToken => (Code::Unauthenticated, "invalid auth token"),
            EtcdError::PermissionNotGiven => (Code::InvalidArgument, "permission not given"),
            EtcdError::BadTransferee => (Code::FailedPrecondition, "bad leader transferee"),
            EtcdError::NoLeader => (Code::Unavailable, "no leader"),
            EtcdError::Stopped => (Code::Unavailable, "server stopped"),
            EtcdError::TimedOut => (Code::Unavailable, "request timed out"),
        };
        etcd_status(code, text)
    }
}

impl From<Denial> for EtcdError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::NoLogin => Self::EmptyUser,
            Denial::StaleLogin => Self::InvalidToken,
            _ => Self::PermissionDenied,
        }
    }
}

fn etcd_status(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

/// An error that etcd does not have.
pub fn gateway_error(code: Code, message: impl std::fmt::Display) -> Status {
    Status::new(code, format!("pbft: {message}"))
}

/// The error for a result of the wrong type.
pub fn unexpected_result() -> Status {
    to_status(Error::UnexpectedResult)
}

/// The status that reports a failed command.
pub fn to_status(error: Error) -> Status {
    match error {
        Error::Store(error) => store_status(&error),
        Error::Client(error) => client_status(&error),
        Error::TemporaryFile(_) => gateway_error(Code::ResourceExhausted, error),
        Error::Seal(SealError::Moved { .. } | SealError::Damaged { .. }) => gateway_error(Code::DataLoss, error),
        Error::Seal(SealError::Compared { .. }) => gateway_error(Code::InvalidArgument, error),
        Error::Seal(SealError::Withheld { .. }) => gateway_error(Code::PermissionDenied, error),
        // No client takes this code for a refusal, or repeats the call after it.
        Error::ResultSealed { .. } => gateway_error(Code::Unknown, error),
        Error::Seal(_) => gateway_error(Code::FailedPrecondition, error),
        _ => gateway_error(Code::Internal, error),
    }
}

fn store_status(error: &StoreError) -> Status {
    Status::from(match error {
        StoreError::EmptyKey => EtcdError::EmptyKey,
        StoreError::DuplicateKey => EtcdError::DuplicateKey,
        StoreError::KeyNotFound => EtcdError::KeyNotFound,
        StoreError::LeaseNotFound => EtcdError::LeaseNotFound,
        StoreError::LeaseExists => EtcdError::LeaseExists,
        StoreError::TtlTooLarge => EtcdError::TtlTooLarge,
        StoreError::Compacted { .. } => EtcdError::Compacted,
        StoreError::FutureRevision { .. } => EtcdError::FutureRevision,
        StoreError::NoSpace { .. } => EtcdError::NoSpace,
        StoreError::Busy => EtcdError::TooManyRequests,
        StoreError::Denied(Denial::Sealed) => return gateway_error(Code::FailedPrecondition, error),
        StoreError::Denied(denial) => (*denial).into(),
        StoreError::Auth(error) => return auth_status(*error),
        // Kubernetes recognises an oversized object by this error.
        StoreError::TooLarge { .. } if error.refusal() == Some(Refusal::ValueLength) => EtcdError::RequestTooLarge,
        StoreError::TooLarge { .. } => return gateway_error(Code::InvalidArgument, error),
        StoreError::ResultTooLarge => return gateway_error(Code::ResourceExhausted, error),
        _ => return gateway_error(Code::FailedPrecondition, error),
    })
}

fn auth_status(error: AuthError) -> Status {
    let unmet = |text: &str| etcd_status(Code::FailedPrecondition, text);
    match error {
        AuthError::NotEnabled => EtcdError::AuthNotEnabled.into(),
        AuthError::EmptyUser => EtcdError::EmptyUser.into(),
        AuthError::EmptyRole => etcd_status(Code::InvalidArgument, "role name is empty"),
        AuthError::NoRootUser => unmet("root user does not exist"),
        AuthError::NoRootRole => unmet("root user does not have root role"),
        AuthError::UserExists => unmet("user name already exists"),
        AuthError::UserNotFound => unmet("user name not found"),
        AuthError::RoleExists => unmet("role name already exists"),
        AuthError::RoleNotFound => unmet("role name not found"),
        AuthError::RoleNotGranted => unmet("role is not granted to the user"),
        AuthError::PermissionNotGranted => unmet("permission is not granted to the role"),
        _ => etcd_status(Code::InvalidArgument, "invalid auth management"),
    }
}

fn client_status(error: &ClientError) -> Status {
    Status::from(match error {
        ClientError::Refused(RequestRefusal::ReadOnly) => EtcdError::PermissionDenied,
        ClientError::Refused(RequestRefusal::TooLarge { .. }) => EtcdError::RequestTooLarge,
        ClientError::NoQuorum { timestamp: None, .. } => EtcdError::NoLeader,
        ClientError::Refused(RequestRefusal::UnknownClient) => return gateway_error(Code::Unavailable, error),
        // Most of the rest may have taken effect: even `TooOld` may be the answer to a retransmission. For those that have not, any
        // other code than `Unavailable` would end the watches of etcd's Go client for good.
        _ => EtcdError::TimedOut,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::{SequenceNumber, Timestamp};

    #[test]
    fn only_an_oversized_value_is_reported_as_a_large_request() {
        let message =
            |limit: &str| store_status(&StoreError::TooLarge { limit: limit.to_owned(), maximum: 5 }).message().to_owned();
        assert_eq!(message("the value's length in bytes"), "etcdserver: request is too large");
        assert_eq!(message("the number of values"), "pbft: the number of values may be at most 5");
    }

    #[test]
    fn a_request_without_a_result_is_reported_as_timed_out() {
        for error in [
            ClientError::OutcomeUnknown { timestamp: Timestamp(7) },
            ClientError::NoQuorum { timestamp: Some(Timestamp(7)), connected: 1, quorum: 3, refused: 0 },
            ClientError::ResultGone(SequenceNumber(7)),
            ClientError::Refused(RequestRefusal::TooOld),
            ClientError::Closed,
            ClientError::NotSent,
        ] {
            let status = to_status(error.into());
            assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: request timed out"));
        }
    }
}
