//! The commands that clients send to a store of version 2.

use super::{AuthCommand, ImportPage, KeyRange, LeaseId, Purge, RegisterQuery, RegisterScope, Reseal};
use crate::kv::version::StoreVersion;
use pbft_crypto::Digest;
use pbft_message::{Blob, codec};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// The first bytes of an encoded command. No [`Operation`](crate::kv::Operation) starts with them.
const PREFIX: &[u8] = b"\xfe\xff\xff\xff";

/// A request to a store of version 2. A store of version 1 refuses it as malformed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// One read or write.
    Action(Action),
    /// A transaction, followed by those nested in it. The list is flat, so decoding needs no recursion.
    Transaction(Vec<Transaction>),
    /// Discards the history before a revision.
    Compact {
        /// The oldest revision that stays readable.
        revision: u64,
    },
    /// Creates a lease.
    Grant {
        /// The id, or 0 to let the store choose one.
        id: LeaseId,
        /// The time to live in seconds. Less than 2 becomes 2.
        ttl: u64,
        /// The sender's clock, in microseconds since 1970. The lease lasts at least `ttl` from then.
        sent: u64,
    },
    /// Restarts a lease's time to live.
    Renew {
        /// The lease.
        id: LeaseId,
        /// The sender's clock, as in [`Command::Grant`].
        sent: u64,
    },
    /// Ends a lease and deletes its keys in one revision.
    Revoke {
        /// The lease.
        id: LeaseId,
    },
    /// Describes a lease.
    TimeToLive {
        /// The lease.
        id: LeaseId,
        /// Whether to list its keys.
        keys: bool,
    },
    /// Lists the leases of the sender's account.
    Leases,
    /// Reports the store's revisions and size. Under a policy, the leases and the usage are those of the sender's account.
    Status,
    /// Lists a page of the kept versions of a key, with their authors. This and all later commands need at least store version 3.
    History {
        /// The key.
        key: Blob,
        /// The highest revision to list.
        through: u64,
    },
    /// Reports the policy. Every client and operator may read it.
    Policy,
    /// Reports the keys that the sender may read.
    Rights,
    /// Reads or changes the account's users and roles.
    Auth(AuthCommand),
    /// Proposes a joint write. If the sender could approve it, that counts as its account's approval.
    Propose {
        /// The transaction, as in [`Command::Transaction`].
        transaction: Vec<Transaction>,
        /// The seconds after which it expires.
        ttl: u64,
        /// The sender's clock, as in [`Command::Grant`].
        sent: u64,
    },
    /// Approves a joint write for the sender's account, and runs it if no other approval is missing.
    Approve {
        /// The joint write.
        id: LeaseId,
        /// Its digest.
        digest: Digest,
    },
    /// Describes a pending joint write.
    JointWrite {
        /// The joint write.
        id: LeaseId,
    },
    /// Lists the ids of the pending joint writes that the sender has proposed or may approve.
    JointWrites,
    /// Like [`Leases`](Self::Leases), but the lease that expires first comes first.
    LeasesByExpiry,
    /// Writes entries of another store with their own revisions and versions (R30).
    Import(ImportPage),
    /// Like [`History`](Self::History), with the agreed time of each version. This and the next two need store version 4.
    TimedHistory {
        /// The key.
        key: Blob,
        /// The highest revision to list.
        through: u64,
    },
    /// Reports the ranges of the guards that admit new keys. Every client and operator may read them.
    AppendOnly,
    /// Reports how far back the history of each zone reaches (R35).
    #[doc(hidden)]
    Zones,
    /// Lists a page of the register (R37). It needs store version 5.
    Register(RegisterQuery),
    /// Reports the sealed ranges (R38). It needs store version 5, and every client and operator may send it.
    SealedRanges,
    /// Replaces an outdated value of a sealed range, at the cost of the account that pays for it (R38). This and the next two need
    /// store version 6.
    Reseal(Reseal),
    /// Does one step of erasing the old values of some keys (R39).
    Purge(Purge),
    /// Like [`TimedHistory`](Self::TimedHistory), but also lists the versions that a purge has hidden. It returns no values.
    PurgedHistory {
        /// The key.
        key: Blob,
        /// The highest revision to list.
        through: u64,
    },
    /// Reports that the sender's own callers compete for the store's time, as a gateway's may (R19). It needs store version 6.
    #[doc(hidden)]
    Compete,
    /// Like [`Approve`](Self::Approve), after the account has withdrawn its approval. It needs store version 7.
    ApproveAgain {
        /// The joint write's id.
        id: LeaseId,
        /// Its digest.
        digest: Digest,
        /// The number in the refusal [`JointError::Withdrawn`](super::JointError::Withdrawn).
        withdrawals: u64,
    },
}

/// A read or write, alone or in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Action {
    /// Reads a range.
    Range(Range),
    /// Writes a key.
    Put(Put),
    /// Deletes a range.
    Delete {
        /// The keys.
        keys: KeyRange,
        /// Whether to return the deleted entries.
        previous: bool,
    },
    /// Runs the transaction with this index in [`Command::Transaction`]. The index must be above that of the enclosing
    /// transaction, and each may be used once.
    Nested(u32),
}

/// A choice between two lists of actions. All conditions, nested ones too, see the state before the outermost transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The conditions.
    pub conditions: Vec<Condition>,
    /// The actions to run if all conditions hold. Each sees the changes of earlier ones.
    pub success: Vec<Action>,
    /// The actions to run otherwise.
    pub failure: Vec<Action>,
}

/// A comparison that every key in a range must satisfy. An empty range counts as one absent key, whose numbers are 0 and whose
/// value satisfies nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The keys.
    pub keys: KeyRange,
    /// The operator.
    pub relation: Relation,
    /// The field, and the value to compare it with.
    pub operand: Operand,
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    /// The field equals the operand.
    Equal,
    /// The field differs from the operand.
    NotEqual,
    /// The field is greater than the operand.
    Greater,
    /// The field is less than the operand.
    Less,
}

/// A field of an entry, and the value to compare it with. Numbers are signed, as in etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    /// The number of puts since the key was created.
    Version(i64),
    /// The revision that created the key.
    CreateRevision(i64),
    /// The revision that last changed the key.
    ModRevision(i64),
    /// The value, compared bytewise.
    Value(Blob),
    /// The lease.
    Lease(i64),
}

impl Operand {
    /// Converts a version or a revision. No entry has one above the largest signed number, so that stands for all above it.
    pub fn number(unsigned: u64) -> i64 {
        i64::try_from(unsigned).unwrap_or(i64::MAX)
    }
}

/// A write of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The key.
    pub key: Blob,
    /// The value, or `None` to keep that of the existing key.
    pub value: Option<Blob>,
    /// The lease (0 for none), or `None` to keep that of the existing key.
    pub lease: Option<LeaseId>,
    /// Whether to return the replaced entry.
    pub previous: bool,
}

/// A read of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The keys.
    pub keys: KeyRange,
    /// The revision to read at, or 0 for the current one.
    pub revision: u64,
    /// The maximum number of entries, or 0 for all.
    pub limit: u64,
    /// The number of entries to skip. A later page also skips counting, and reports a count of 0.
    pub offset: u64,
    /// The order, if it is not ascending by key.
    pub sort: Option<Sort>,
    /// Whether to omit the values.
    pub keys_only: bool,
    /// Whether to omit the entries.
    pub count_only: bool,
    /// The inclusive bounds on the entries' `mod_revision`.
    pub mod_revisions: (u64, u64),
    /// The inclusive bounds on the entries' `create_revision`.
    pub create_revisions: (u64, u64),
}

/// The order of a range's entries. Ties stay in ascending order of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sort {
    /// The field to sort by.
    pub field: SortField,
    /// Whether the greatest comes first.
    pub descending: bool,
}

/// A field by which entries are sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortField {
    /// The key.
    Key,
    /// The version.
    Version,
    /// The revision that created the key.
    CreateRevision,
    /// The revision that last changed the key.
    ModRevision,
    /// The value.
    Value,
}

impl Command {
    /// The canonical bytes, to be sent in a request.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes a command, or returns `None` for any other bytes. [`Invocation`](super::Invocation) also decodes one with a login.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(PREFIX)?).ok()
    }

    /// The first version of the store that has the command. An earlier one must treat it as its released builds do.
    pub(in crate::kv) const fn first_version(&self) -> StoreVersion {
        match self {
            Self::Action(_) | Self::Transaction(_) | Self::Compact { .. } | Self::Status => StoreVersion::V2,
            Self::Grant { .. } | Self::Renew { .. } | Self::Revoke { .. } | Self::TimeToLive { .. } | Self::Leases => {
                StoreVersion::V2
            }
            Self::History { .. } | Self::Policy | Self::Rights | Self::Auth(_) | Self::LeasesByExpiry | Self::Import(_) => {
                StoreVersion::V3
            }
            Self::Propose { .. } | Self::Approve { .. } | Self::JointWrite { .. } | Self::JointWrites => StoreVersion::V3,
            Self::TimedHistory { .. } | Self::AppendOnly | Self::Zones => StoreVersion::V4,
            Self::Register(_) | Self::SealedRanges => StoreVersion::V5,
            Self::Reseal(_) | Self::Purge(_) | Self::PurgedHistory { .. } | Self::Compete => StoreVersion::V6,
            Self::ApproveAgain { .. } => StoreVersion::V7,
        }
    }

    /// Whether the command reveals only the policy or the configuration, which every client and operator may read.
    pub(in crate::kv) const fn reads_only_policy(&self) -> bool {
        matches!(
            self,
            Self::Policy
                | Self::AppendOnly
                | Self::SealedRanges
                | Self::Register(RegisterQuery { scope: RegisterScope::Cluster, .. })
        )
    }

    /// Whether the command describes the store, its leases or its access rules. Such a command needs no ordering (R21).
    #[doc(hidden)]
    pub const fn is_report(&self) -> bool {
        match self {
            Self::Status | Self::Zones | Self::TimeToLive { .. } | Self::Leases | Self::LeasesByExpiry => true,
            Self::Policy | Self::AppendOnly | Self::SealedRanges | Self::Rights => true,
            Self::Auth(command) => command.is_read(),
            _ => false,
        }
    }

    /// Whether the command is read-only in every state of the store.
    pub fn is_read(&self) -> bool {
        let is_read = |action: &Action| matches!(action, Action::Range(_) | Action::Nested(_));
        match self {
            Self::Action(action) => is_read(action),
            Self::Transaction(all) => all.iter().flat_map(Transaction::actions).all(is_read),
            Self::TimeToLive { .. } | Self::Leases | Self::LeasesByExpiry | Self::Status => true,
            Self::History { .. } | Self::Policy | Self::Rights | Self::JointWrite { .. } | Self::JointWrites => true,
            Self::TimedHistory { .. } | Self::AppendOnly | Self::Zones | Self::Register(_) | Self::SealedRanges => true,
            Self::PurgedHistory { .. } => true,
            // Like any ordered read, it changes only the limits on work. A read-only gateway's callers compete too.
            Self::Compete => true,
            Self::Reseal(_) | Self::Purge(_) => false,
            Self::Auth(command) => command.is_read(),
            Self::Propose { .. } | Self::Approve { .. } | Self::ApproveAgain { .. } | Self::Import(_) => false,
            Self::Compact { .. } | Self::Grant { .. } | Self::Renew { .. } | Self::Revoke { .. } => false,
        }
    }
}

impl From<Put> for Command {
    fn from(put: Put) -> Self {
        Self::Action(Action::Put(put))
    }
}

impl From<Range> for Command {
    fn from(range: Range) -> Self {
        Self::Action(Action::Range(range))
    }
}

impl Transaction {
    pub(in crate::kv) fn actions(&self) -> impl Iterator<Item = &Action> {
        self.success.iter().chain(&self.failure)
    }
}

impl Relation {
    /// Whether the relation holds, given the field's order relative to the operand.
    pub(in crate::kv) const fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::NotEqual => ordering.is_ne(),
            Self::Greater => ordering.is_gt(),
            Self::Less => ordering.is_lt(),
        }
    }
}

impl Put {
    /// Writes a value without a lease.
    pub fn new(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self { key: key.as_ref().into(), value: Some(value.as_ref().into()), lease: Some(0), previous: false }
    }
}

impl Range {
    /// The bounds that admit every revision.
    pub const ANY_REVISION: (u64, u64) = (0, u64::MAX);

    /// Reads all current entries of `keys`, in order.
    pub const fn new(keys: KeyRange) -> Self {
        Self {
            keys,
            revision: 0,
            limit: 0,
            offset: 0,
            sort: None,
            keys_only: false,
            count_only: false,
            mod_revisions: Self::ANY_REVISION,
            create_revisions: Self::ANY_REVISION,
        }
    }
}

impl Reseal {
    /// The same write as a put.
    pub fn as_put(&self) -> Action {
        Action::Put(Put { key: self.key.clone(), value: Some(self.value.clone()), lease: None, previous: false })
    }
}
