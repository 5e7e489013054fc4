//! The reasons for refusing a command.

use super::{AuthError, Denial};
use crate::kv::refusal::{Exceeded, Refusal};
use serde::{Deserialize, Serialize};

/// The reason that a command was refused. A refused command changes no key and no lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The cluster runs a version of the store that lacks the command.
    #[error(
        "this cluster's store version is too old for this command: its operators can run `pbft change version --service-version 7`"
    )]
    Unsupported,
    /// The nested transactions do not form a tree.
    #[error("each nested transaction must be used once, by an earlier one")]
    Malformed,
    /// A key is empty.
    #[error("the key is empty: it needs at least one byte")]
    EmptyKey,
    /// A transaction would change a key twice.
    #[error("a transaction may change a key only once")]
    DuplicateKey,
    /// A put keeps the value or lease of a key that does not exist.
    #[error("there is no such key")]
    KeyNotFound,
    /// The lease does not exist.
    #[error("there is no such lease: it may have expired")]
    LeaseNotFound,
    /// A lease with the requested id exists.
    #[error("a lease with this id exists already")]
    LeaseExists,
    /// The time to live is above 9,000,000,000 seconds.
    #[error("a lease's time to live may be at most 9000000000 seconds")]
    TtlTooLarge,
    /// The sender's clock is too far ahead of the cluster's. A retry succeeds if the primary's clock was the wrong one.
    #[error("this machine's clock is more than 30 s ahead of the cluster's: set it correctly")]
    ClockAhead,
    /// The revision is no longer in the history.
    #[error("the revision has been compacted: the history starts at revision {oldest}")]
    Compacted {
        /// The oldest available revision.
        oldest: u64,
    },
    /// The revision does not exist yet.
    #[error("the revision is in the future: the store is at revision {current}")]
    FutureRevision {
        /// The store's revision.
        current: u64,
    },
    /// The command would take the store, or the sender's account, over its quota.
    #[error(
        "the store is full for this client: its quota is {quota} bytes; delete keys, or have the operators run `pbft change quota` \
         or, for an account, `pbft account quota`"
    )]
    NoSpace {
        /// The quota in bytes.
        quota: u64,
    },
    /// The result does not fit into the remainder of the request's `max_result_bytes`.
    #[error("the result is too large: ask for fewer entries, or read the range outside a transaction")]
    ResultTooLarge,
    /// The command is costly, and other costly ones have just run. A retry may succeed.
    #[error("other large commands keep the store busy: try again")]
    Busy,
    /// A limit of the store was exceeded.
    #[error("{limit} may be at most {maximum}")]
    TooLarge {
        /// A description of the limit.
        limit: String,
        /// The limit's value.
        maximum: u64,
    },
    /// The sender lacks a right.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// A command on users or roles does not fit their state.
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// A command on a joint write does not fit its state.
    #[error(transparent)]
    Joint(#[from] JointError),
    /// An import cannot begin or go on.
    #[error("the store has keys that are not from an unfinished import: import into an empty store, and stop its other writers")]
    NotEmpty,
    /// An imported entry has a revision or version that no store could have given it.
    #[error("an imported revision or version must be between 1 and 2^62, and no key can be changed before it is created")]
    InvalidRevision,
}

/// The reason why a proposal or an approval was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each message describes its variant")]
pub enum JointError {
    #[error(
        "there is no such joint write: it has run, expired, been withdrawn or lost its proposer; `pbft register` or `pbft history KEY` shows whether it ran"
    )]
    NotFound,
    #[error("the joint write has another digest: read it again with `pbft joint show`")]
    OtherDigest,
    #[error("this account has approved the joint write already: it needs the approval of another")]
    AlreadyApproved,
    #[error("the transaction changes no guarded key, so it needs no approval: run it directly")]
    NotGuarded,
    #[error("a joint write may only compare, put values and delete: it cannot return entries or use leases")]
    NotOnlyWrites,
    #[error("the proposer no longer has the rights for this joint write: restore them, or have another client propose it")]
    ProposerDenied,
    #[error("this account has withdrawn its approval of the joint write: to approve it all the same, repeat the command")]
    Withdrawn(u64),
}

impl StoreError {
    /// The error's machine-readable name.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Unsupported => "OldStoreVersion",
            Self::Malformed | Self::InvalidRevision => "Malformed",
            Self::NotEmpty => "NotEmpty",
            Self::EmptyKey => "EmptyKey",
            Self::DuplicateKey => "DuplicateKey",
            Self::KeyNotFound => "NoSuchKey",
            Self::LeaseNotFound => "NoSuchLease",
            Self::LeaseExists => "LeaseExists",
            Self::ClockAhead => "ClockAhead",
            Self::Compacted { .. } => "Compacted",
            Self::FutureRevision { .. } => "FutureRevision",
            Self::NoSpace { .. } => "NoSpace",
            Self::Busy => "Busy",
            Self::Denied(_) => "PermissionDenied",
            Self::Auth(_) => "AuthRefused",
            Self::Joint(JointError::NotFound) => "NoSuchJointWrite",
            Self::Joint(_) => "JointWriteRefused",
            Self::TtlTooLarge | Self::ResultTooLarge | Self::TooLarge { .. } => "TooLarge",
        }
    }

    /// The cause of a [`TooLarge`](Self::TooLarge). Match on this instead of on the description.
    pub fn refusal(&self) -> Option<Refusal> {
        if let Self::TooLarge { limit, .. } = self { Refusal::from_text(limit) } else { None }
    }

    /// The form in which the error is sent, which for a [`Denial`] is one that released programs can decode.
    pub(in crate::kv) fn into_sent(self) -> Self {
        if let Self::Denied(denial) = self { Refusal::Denied(denial).above(0).into() } else { self }
    }

    pub(super) fn into_received(self) -> Self {
        if let Some(Refusal::Denied(denial)) = self.refusal() { denial.into() } else { self }
    }
}

impl From<Exceeded> for StoreError {
    fn from(Exceeded { refusal, maximum }: Exceeded) -> Self {
        Self::TooLarge { limit: refusal.text().to_owned(), maximum }
    }
}
