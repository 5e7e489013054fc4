//! The results of the commands on accounts, authors and joint writes.

use super::{Author, Denial, LeaseId, RightsVersion, Transaction};
use crate::kv::{Entry, Exposure, Guard, KeyRange, KeySet, Policy};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// The policy, and the space that its accounts use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyReport {
    /// The policy.
    pub policy: Policy,
    /// The usage of each account, in the policy's order.
    pub usage: Vec<AccountUsage>,
}

/// The space that an account uses, and its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountUsage {
    /// The bytes that count towards its quota.
    pub used_bytes: u64,
    /// Its quota.
    pub quota_bytes: u64,
    /// The number of its leases.
    pub leases: u64,
    /// The limit on that number.
    pub max_leases: u64,
}

impl AccountUsage {
    /// The percentage in use of the quota or of the leases, whichever is higher. A quota of 0 counts as used up.
    pub(in crate::kv) fn percent(&self) -> u64 {
        let of_quota = self.used_bytes.saturating_mul(100).checked_div(self.quota_bytes).unwrap_or(100);
        of_quota.max(self.leases.saturating_mul(100).checked_div(self.max_leases).unwrap_or(0))
    }
}

/// The facts about an account that monitoring needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccountStatus {
    /// The name.
    pub name: String,
    /// Whether the asker belongs to it.
    pub is_own: bool,
    /// Whether it may read some key.
    pub may_read: bool,
    /// Whether it may write some key.
    pub may_write: bool,
    /// Whether it has ever had a user or a role.
    pub has_users: bool,
    /// Whether it has enabled authentication.
    pub needs_login: bool,
    /// The way in which it endangers the others.
    pub exposure: Option<Exposure>,
    /// The percentage in use of its quota or its leases. It is 0 if it may not write, or if it has the whole store.
    pub used_percent: u64,
    /// The number of recent changes that its writes have pushed out of the history, since this replica loaded its state (R35).
    pub discarded_changes: u64,
    /// The agreed time at which that last happened, in microseconds since 1970.
    pub last_discard: u64,
    /// Whether a range that it may write shares a zone with other keys, because the store has no room for more zones.
    pub lacks_zones: bool,
}

/// The keys that a caller may watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// The version for which this holds.
    pub version: RightsVersion,
    /// The keys that the account may read, and those among them that the user may read.
    pub readable: Result<[KeySet; 2], Denial>,
}

impl Default for Rights {
    /// The rights in a store without accounts or users.
    fn default() -> Self {
        Self { version: RightsVersion::default(), readable: Ok([KeySet::all(), KeySet::all()]) }
    }
}

impl Rights {
    /// Checks that the caller may read all of `keys`.
    pub fn check_read(&self, keys: &KeyRange) -> Result<(), Denial> {
        match self.readable.as_ref().map_err(|denial| *denial)? {
            [account, _] if !account.covers(&keys.into()) => Err(Denial::Account),
            [_, user] if !user.covers(&keys.into()) => Err(Denial::User),
            _ => Ok(()),
        }
    }
}

/// A version or a deletion of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersion {
    /// The revision of the change.
    pub revision: u64,
    /// The entry, or `None` for a deletion.
    pub entry: Option<Entry>,
    /// `None` for the expiry of a lease, and for a change before store version 3.
    pub author: Option<Author>,
}

/// A page of the kept versions of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    /// The versions, newest first.
    pub versions: Vec<KeyVersion>,
    /// Whether older ones follow.
    pub more: bool,
    /// The oldest readable revision, or 0. Versions that were replaced up to then are gone.
    pub compacted: u64,
}

/// A page of the kept versions of a key, with their times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimedHistory {
    /// The versions.
    pub page: KeyHistory,
    /// The agreed time of each version in microseconds since 1970, or `None` if it is from before store version 4.
    pub times: Vec<Option<u64>>,
}

impl TimedHistory {
    /// The versions with their times, newest first.
    pub fn versions(&self) -> impl Iterator<Item = (&KeyVersion, Option<u64>)> {
        self.page.versions.iter().zip(self.times.iter().copied())
    }
}

impl From<KeyHistory> for TimedHistory {
    fn from(page: KeyHistory) -> Self {
        Self { times: vec![None; page.versions.len()], page }
    }
}

/// A transaction that several accounts must approve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JointWrite {
    /// Its id, which is that of the lease with which it expires.
    pub id: LeaseId,
    /// The digest that an approval must name. No other joint write of the store has it.
    pub digest: Digest,
    /// The proposer, and the accounts that have approved.
    pub author: Author,
    /// The transaction, as in [`Command::Transaction`](super::Command::Transaction).
    pub transaction: Vec<Transaction>,
    /// The guards that it must satisfy.
    pub guards: Vec<Guard>,
    /// Its state.
    pub state: JointState,
}

/// The state of a joint write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JointState {
    /// It needs more approvals.
    Pending {
        /// The whole seconds until it expires.
        ttl: u64,
    },
    /// This command has run it.
    Ran {
        /// Whether its conditions held.
        succeeded: bool,
    },
}
