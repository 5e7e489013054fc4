//! The error type of the store's client, and the reasons for which a lease is lost.

use crate::sealing::SealError;
use pbft_client::{ClientError, ReceiptError};
use pbft_message::PolicyRefusal;
use pbft_services::kv::{AccountUsage, LeaseId, StoreError};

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
    /// The cluster refused a change of the policy.
    #[error(transparent)]
    Policy(#[from] PolicyRefusal),
    /// A large range could not be sorted on this machine's disk.
    #[error("cannot sort the range in a temporary file: {0}; set TMPDIR to a writable directory with space for the range")]
    TemporaryFile(#[source] std::io::Error),
    /// Resealing would use up an account's quota, and so has not begun.
    #[error(transparent)]
    NoRoom(#[from] Shortfall),
    /// A purge has left a copy of an old value, or cannot confirm that it has not.
    #[error(transparent)]
    Purge(#[from] PurgeError),
    /// A value in a sealed range cannot be written, read or compared.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// A write took effect, but a sealed value in its result does not open.
    #[error("the write took effect at revision {revision}, so do not repeat it, but its result cannot be returned: {cause}")]
    ResultSealed {
        /// The store's revision after the write.
        revision: u64,
        /// The reason why the value does not open.
        cause: Box<Self>,
    },
}

impl From<ReceiptError> for Error {
    fn from(error: ReceiptError) -> Self {
        match error {
            ReceiptError::Request(error) => Self::Client(error),
            error => Self::Receipt(error),
        }
    }
}

/// The reason that a lease, a lock or a leadership can no longer be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    /// No renewal was acknowledged in time, so the lease may be about to expire.
    #[error("the cluster acknowledged no renewal of the lease in time")]
    Unconfirmed,
    /// The lease or the key no longer exists.
    #[error("the lease expired or was revoked, or the key was deleted")]
    Ended,
}

/// The reason why a purge is incomplete. It is safe to repeat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PurgeError {
    /// The cluster's store is older than version 6.
    #[error(
        "this cluster's store version cannot erase old values: its operators can run `pbft change version --service-version 7`"
    )]
    OldStoreVersion,
    /// Some of the keys are guarded, and the client may not compact.
    #[error(
        "the old values of guarded keys are evidence, so only an account that may compact can purge them: have the operators run \
         `pbft account grant ACCOUNT --compact --post`, and repeat this"
    )]
    Guarded,
    /// A pending joint write holds a value of one of the keys.
    #[error("the pending joint write {0:016x} still holds a value of these keys: repeat this once it has run or been withdrawn")]
    JointWrite(LeaseId),
    /// No quorum has reported a later stable checkpoint in time.
    #[error(
        "the values are erased, but no later checkpoint is stable yet, so new backups may hold them: run `pbft doctor`, and repeat this"
    )]
    NotStable,
}

/// An account that resealing would fill.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "resealing would add {needed_bytes} bytes to the account {account}, which uses {} of its quota of {} bytes and needs room for its \
     own writes. Nothing was changed: have the operators raise that quota with `pbft account quota`{}",
    usage.used_bytes,
    usage.quota_bytes,
    if *moves_values { ", or switch to store version 6, in which each value stays charged to its account" } else { "" }
)]
#[non_exhaustive]
pub struct Shortfall {
    /// The account's name.
    pub account: String,
    /// The bytes by which its usage would grow.
    pub needed_bytes: u64,
    /// Its usage and quota.
    pub usage: AccountUsage,
    /// Whether the store's version charges the resealer for the other accounts' values.
    pub moves_values: bool,
}
