//! The errors of observing a cluster.

use pbft_client::ClientError;
use pbft_message::ReplicaId;
use pbft_os::{CodedError, ExitCode};
use std::net::SocketAddr;
use tokio::task::JoinError;

/// The reason why a cluster could not be observed.
#[derive(Debug, thiserror::Error)]
pub enum ObserverError {
    /// The client is not connected to a quorum. [`Client::explain`](pbft_client::Client::explain) may know the cause.
    #[error(transparent)]
    NotConnected(ClientError),
    /// The replicas refuse the client, so waiting cannot help.
    #[error(transparent)]
    LockedOut(ClientError),
    /// The observed replica hears from too few peers.
    #[error("the replica hears from less than a quorum")]
    CutOff,
    /// The observed replica gave no report.
    #[error(
        "replica {replica} does not answer at http://{address}/report ({problem}); check that it is running, or pass a client's \
         home to ask the other replicas"
    )]
    Unreachable {
        /// The replica's last known id.
        replica: ReplicaId,
        /// Its HTTP address.
        address: SocketAddr,
        /// The error of the request, or the identity of another server that answered.
        problem: String,
    },
    /// The task that fetches the replica's report ended early.
    #[error(transparent)]
    Task(#[from] JoinError),
}

impl CodedError for ObserverError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::NotConnected(error @ ClientError::Closed) => (ExitCode::Io, error.name()),
            Self::NotConnected(error) => (ExitCode::Unknown, error.name()),
            Self::LockedOut(_) => (ExitCode::Refused, "ConnectionRefused"),
            Self::CutOff => (ExitCode::Unknown, "NoQuorum"),
            Self::Unreachable { .. } => (ExitCode::Unknown, "Unreachable"),
            Self::Task(_) => (ExitCode::Io, "Io"),
        }
    }
}
