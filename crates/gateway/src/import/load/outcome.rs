//! The result of a load, and the reasons why one fails.

use crate::import::check::CopyError;
use pbft_protocol::service::RestoreError;
use pbft_services::kv::StoreError;

/// The numbers of keys that a load has handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The keys that were written.
    pub written: u64,
    /// The keys that the destination had already, and that were left unchanged.
    pub already_there: u64,
    /// The keys that were left out because they would have ended with their lease. Without it, a lock would be held for ever.
    pub leased: u64,
}

/// The reason why a load did not begin, or is not finished.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The lost store's chunks are not a valid state.
    #[error(transparent)]
    Invalid(#[from] RestoreError),
    /// A part of the lost store is damaged or missing.
    #[error("the snapshot's state cannot be read completely")]
    Unreadable,
    /// The lost store has records that a load does not copy.
    #[error(
        "the backup has an append-only range or joint writes, and this command copies neither their authors nor the register. Use \
         pbft recover, which keeps them, or give --without-register. Nothing was loaded"
    )]
    WouldLoseRecords,
    /// The lost store has keys with a lease. It holds the first of them, escaped.
    #[error(
        "the backup has keys with a lease, such as \"{0}\", and this command copies no leases. Use pbft recover, which keeps them, \
         or give --without-leased-keys. Nothing was loaded"
    )]
    WouldLoseKeys(String),
    /// The destination does not take or protect the keys as the lost store did.
    #[error(transparent)]
    Copy(#[from] CopyError),
    /// A call to the destination has failed.
    #[error(transparent)]
    Store(#[from] pbft_kv::Error),
    /// The destination has refused a put for this reason.
    #[error("{0}")]
    Refused(String),
    /// The destination has stayed too busy to take a put.
    #[error("{}", StoreError::Busy)]
    Busy,
    /// The destination's answer is not that of a put.
    #[error("the cluster's result does not match the operation")]
    UnexpectedResult,
    /// A put has failed after the load had begun.
    #[error("{cause}; {}", Self::advice(*written))]
    Interrupted {
        /// The number of keys that are known to be written.
        written: u64,
        /// The put's error.
        cause: Box<Self>,
    },
}

impl LoadError {
    /// The text that follows the cause of [`Self::Interrupted`].
    pub fn advice(written: u64) -> String {
        format!("at least {written} keys were loaded and stay, and it is safe to repeat this command")
    }
}
