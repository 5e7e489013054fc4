//! The policy: the accounts and guards that the operators have agreed on.
//!
//! It is part of the state, not of the configuration, because rights change far more often than members, and the number of epochs
//! is limited.

use super::key_set::{Interval, KeySet};
use super::sealed::SealedRanges;
use pbft_message::{Blob, ClientId};
use serde::{Deserialize, Serialize};

/// The position of an account in [`Policy::accounts`]. Accounts are never removed, so it stays valid.
pub type AccountId = u8;

/// The account of every client that the policy does not list.
pub const DEFAULT_ACCOUNT: &str = "default";
pub(in crate::kv) const DEFAULT_ID: AccountId = 0;
pub(super) const MAX_ACCOUNTS: usize = AccountId::MAX as usize;
/// The most leases of all accounts together. A list of all then fits into a result of the default size.
pub(in crate::kv) const MAX_LEASES: u64 = 250_000;
/// The longest name of a user or role. A certificate's common name has the same limit.
pub const MAX_USER_NAME_BYTES: usize = 64;

/// The accounts and guards of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Policy {
    /// The number of changes so far. At 0, the store does not restrict its clients.
    pub revision: u64,
    /// The accounts, starting with [`DEFAULT_ACCOUNT`].
    pub accounts: Vec<Account>,
    /// The guards. No two share a key.
    pub guards: Vec<Guard>,
    /// The ranges of the guards that admit new keys. Released programs decode a policy, so this is stored and sent apart from it.
    #[serde(skip)]
    pub(in crate::kv) append_only: KeySet,
    /// The ranges whose values are encrypted. They too are stored and sent apart.
    #[serde(skip)]
    pub sealed: SealedRanges,
}

/// The clients of one organisation, and their rights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Account {
    /// The name.
    pub name: String,
    /// The clients.
    pub keys: Vec<AccountKey>,
    /// The keys that it may read.
    pub read: KeySet,
    /// The keys that it may write.
    pub write: KeySet,
    /// Its share of the store's quota. The default account has 0 here, and gets what the others leave.
    pub quota_bytes: u64,
    /// Its share of the leases, likewise.
    pub max_leases: u64,
    /// Whether it may discard the history, which all accounts share.
    pub may_compact: bool,
}

/// A client of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountKey {
    /// The signing key.
    pub client: ClientId,
    /// The user to which it is bound. Without one it is a *gateway key*, which may act for any of the account's users.
    pub user: Option<String>,
}

/// Keys that change only if several accounts approve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guard {
    /// The keys.
    pub keys: Interval,
    /// The names of the accounts that may approve.
    pub accounts: Vec<String>,
    /// The number of approvals that a write needs.
    pub threshold: u32,
}

/// A kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Right {
    /// Reading, comparing and watching.
    Read,
    /// Putting and deleting.
    Write,
}

impl Policy {
    /// The policy of a new store, under which every client may do everything.
    pub fn open() -> Self {
        let default = Account { read: KeySet::all(), write: KeySet::all(), may_compact: true, ..Account::named(DEFAULT_ACCOUNT) };
        Self { revision: 0, accounts: vec![default], ..Self::closed() }
    }

    /// The first policy of a cluster that [starts with accounts](pbft_message::Genesis::has_accounts). No client has any right.
    pub fn closed() -> Self {
        Self {
            revision: 1,
            accounts: vec![Account::named(DEFAULT_ACCOUNT)],
            guards: Vec::new(),
            append_only: KeySet::default(),
            sealed: SealedRanges::default(),
        }
    }

    /// The accounts that may write every key.
    pub(crate) fn unrestricted_accounts(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter().filter(|account| account.write.covers(&Interval::prefix("")))
    }

    /// Whether one of the policy's guards lets its range's writers add new keys without approvals.
    pub fn is_append_only(&self, guard: &Guard) -> bool {
        self.append_only.covers(&guard.keys)
    }

    /// Completes a decoded policy with the result of [`Command::AppendOnly`](crate::kv::Command::AppendOnly).
    #[doc(hidden)]
    pub fn set_append_only(&mut self, keys: KeySet) {
        self.append_only = keys;
    }

    /// The keys at which the right to write may change. The guards come first, and then the accounts take turns, so that an account
    /// with many ranges cannot use up the zones of the others.
    pub(in crate::kv) fn write_bounds(&self) -> impl Iterator<Item = &Blob> {
        let mut ranges = Vec::from_iter(self.accounts.iter().flat_map(|account| account.write.intervals().iter().enumerate()));
        ranges.sort_by_key(|(turn, _)| *turn);
        let guarded = self.guards.iter().map(|guard| &guard.keys);
        guarded.chain(ranges.into_iter().map(|(_, keys)| keys)).flat_map(Interval::bounds)
    }

    /// The account with this name.
    pub fn account(&self, name: &str) -> Option<&Account> {
        self.accounts.iter().find(|account| account.name == name)
    }

    pub(in crate::kv) fn name(&self, id: AccountId) -> &str {
        self.accounts.get(usize::from(id)).map_or("", |account| &account.name)
    }

    /// An account's share of a `total`. The default account gets what the others leave.
    pub(in crate::kv) fn share(&self, id: AccountId, total: u64, limit: fn(&Account) -> u64) -> u64 {
        if id == DEFAULT_ID {
            total.saturating_sub(self.assigned(limit))
        } else {
            self.accounts.get(usize::from(id)).map_or(0, limit)
        }
    }

    /// The sum of a limit over all accounts.
    pub(super) fn assigned(&self, limit: fn(&Account) -> u64) -> u64 {
        self.accounts.iter().map(limit).fold(0, u64::saturating_add)
    }
}

impl Account {
    pub(super) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// The keys for which it has a right.
    pub const fn keys_with(&self, right: Right) -> &KeySet {
        match right {
            Right::Read => &self.read,
            Right::Write => &self.write,
        }
    }

    pub(super) const fn keys_with_mut(&mut self, right: Right) -> &mut KeySet {
        match right {
            Right::Read => &mut self.read,
            Right::Write => &mut self.write,
        }
    }
}

impl Right {
    /// "read" or "write".
    pub const fn verb(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
        }
    }
}
