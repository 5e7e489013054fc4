//! The results of commands.

use super::{
    AuthResult, JointWrite, KeyHistory, LeaseId, PolicyReport, PurgeProgress, RegisterPage, Rights, StoreError, TimedHistory,
};
use crate::kv::{Entry, KeySet, SealedRanges, Zones};
use pbft_message::{Blob, codec};
use pbft_protocol::service::Usage;
use serde::{Deserialize, Serialize};

/// The result of a command that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The store's revision after the command.
    pub revision: u64,
    /// The part that depends on the command.
    pub body: ResponseBody,
}

/// The part of a [`Response`] that depends on the command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ResponseBody {
    /// The result of an action, or those of a transaction: first its [`ActionResult::Transaction`], then one for each action that
    /// ran, in order. A nested transaction's results follow its own entry in the same way.
    Actions(Vec<ActionResult>),
    /// The compaction, the revocation or the page of an import took effect.
    Done,
    /// The lease that was granted, renewed or described.
    Lease(LeaseInfo),
    /// The ids of all leases, in ascending order unless they were asked for by expiry.
    Leases(Vec<LeaseId>),
    /// The store's status.
    Status {
        /// The oldest revision at which all keys are readable, or 0 if nothing was compacted.
        compacted: u64,
        /// The number of keys.
        keys: u64,
        /// The number of leases.
        leases: u64,
        /// The store's size and quota.
        usage: Usage,
    },
    /// The versions of a key.
    History(KeyHistory),
    /// The policy.
    Policy(PolicyReport),
    /// The sender's rights.
    Rights(Rights),
    /// The result of a command on users and roles.
    Auth(AuthResult),
    /// The joint write that was proposed, approved or described.
    JointWrite(Box<JointWrite>),
    /// The ids of pending joint writes.
    JointWrites(Vec<LeaseId>),
    /// The versions of a key, with their times.
    TimedHistory(TimedHistory),
    /// The append-only ranges.
    AppendOnly(KeySet),
    /// The zones of the history.
    #[doc(hidden)]
    Zones(Zones),
    /// A page of the register.
    Register(RegisterPage),
    /// The sealed ranges.
    SealedRanges(SealedRanges),
    /// Whether the value was resealed. Otherwise the key has changed since it was read.
    Resealed(bool),
    /// The outcome of a step of a purge.
    Purged(PurgeProgress),
    /// The versions of a key. Their values are left empty.
    PurgedHistory(TimedHistory),
}

/// The result of an action. `revision` is the store's revision after that action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ActionResult {
    /// The result of a read.
    Range(RangeResult),
    /// The result of a put.
    Put {
        /// The store's revision.
        revision: u64,
        /// The replaced entry, if there was one and it was asked for.
        previous: Option<Entry>,
    },
    /// The result of a deletion.
    Delete {
        /// The store's revision.
        revision: u64,
        /// The number of keys deleted.
        deleted: u64,
        /// The deleted entries, if they were asked for.
        previous: Vec<Entry>,
    },
    /// The start of a transaction's results.
    Transaction {
        /// Whether all conditions held.
        succeeded: bool,
        /// The number of actions in the branch that ran.
        actions: u32,
    },
}

/// The entries of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeResult {
    /// The store's revision, also for a read of an earlier one.
    pub revision: u64,
    /// The entries.
    pub entries: Vec<Entry>,
    /// The number of keys in the range, whatever the limit and the bounds on revisions.
    pub count: u64,
    /// Whether more entries follow.
    pub more: bool,
    /// Whether the result size limit, and not the requested limit, ended the page. Never set in a transaction.
    pub is_partial: bool,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseInfo {
    /// Its id.
    pub id: LeaseId,
    /// The time to live that was granted, in seconds.
    pub granted_ttl: u64,
    /// The whole seconds left.
    pub ttl: u64,
    /// Its keys in ascending order, if they were asked for.
    pub keys: Vec<Blob>,
}

impl Response {
    /// The response to a read, with `revision` as the store's revision. An unordered read reports that separately (R21).
    #[must_use]
    pub fn at_revision(mut self, revision: u64) -> Self {
        if let ResponseBody::Actions(results) = &mut self.body {
            for result in results {
                if let ActionResult::Range(range) = result {
                    range.revision = revision;
                }
            }
        }
        Self { revision, ..self }
    }

    /// Decodes the result of a command.
    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        if bytes.is_empty() {
            return Err(StoreError::ResultTooLarge);
        }
        // A program's cluster that has not migrated takes the command for a call.
        if pbft_message::call::refusal_text(bytes) == Some(pbft_message::call::NOT_UTF8) {
            return Err(super::Denial::NotMigrated.into());
        }
        // Version 1 answers `KvResult::Error`, whose tag is neither `Ok` nor `Err`.
        codec::decode(bytes).unwrap_or(Err(StoreError::Unsupported)).map_err(StoreError::into_received)
    }
}
