//! The error type of the store's client.

use crate::Loss;
use pbft_client::{ClientError, ReceiptError};
use pbft_services::kv::StoreError;

/// A failed call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The store refused the command, which had no effect.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The request failed. The [`ClientError`] says whether it may have taken effect.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A contender has lost its place in the queue, or a leader its leadership.
    #[error(transparent)]
    Lost(Loss),
    /// The replicas agree on a result of another type than the command has.
    #[error("the cluster's result does not match the command: compare `pbft version` with the replicas' version")]
    UnexpectedResult,
    /// The command took effect, but its receipt is missing.
    #[error(transparent)]
    Receipt(ReceiptError),
}

impl From<ReceiptError> for Error {
    fn from(error: ReceiptError) -> Self {
        match error {
            ReceiptError::Request(error) => Self::Client(error),
            error => Self::Receipt(error),
        }
    }
}
