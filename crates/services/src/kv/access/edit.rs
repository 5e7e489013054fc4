//! The edits with which operators change the policy, and their checks.

use super::key_set::{Interval, KeySet};
use super::policy::{Account, AccountKey, DEFAULT_ACCOUNT, Guard, MAX_ACCOUNTS, MAX_LEASES, MAX_USER_NAME_BYTES, Policy, Right};
use super::sealed::SealedRange;
use crate::kv::version::{ACCESS_STORE_VERSION, SEALING_STORE_VERSION, ZONES_STORE_VERSION};
use pbft_message::{ClientEntry, ClientId, ClientRole, ClusterAction, MembershipOperation, PROGRAM_STORE_VERSION, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The primary serves clients in turn, so this also limits an account's share of the ordering.
const MAX_KEYS_PER_ACCOUNT: usize = 64;
const MAX_GUARDS: usize = 256;
const MAX_GUARD_ACCOUNTS: usize = 32;
const MAX_SEALED_RANGES: usize = 256;
/// Every client that writes reads the sealed ranges again and again, so they must stay small.
const MAX_SEALED_BYTES: usize = 64 << 10;
const MAX_POLICY_BYTES: usize = 2 << 20;
/// The time limits that a program's call can have, in milliseconds.
pub const CALL_MILLIS: RangeInclusive<u64> = 1_000..=600_000;

/// One step of a change to the policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PolicyEdit {
    /// Creates or changes the account with this name.
    Account(String, AccountEdit),
    /// Adds a guard, or replaces the one on exactly the same keys.
    Guard(Guard),
    /// Removes the guard on exactly these keys.
    Unguard(Interval),
    /// Like [`Guard`](Self::Guard), but the range's writers may add new keys without approvals. It needs store version 4.
    AppendOnly(Guard),
    /// Seals a range, or gives the one with exactly the same keys another secret. This and the next need store version 5.
    Seal(SealedRange),
    /// Lets new values in the sealed range with exactly these keys be plain.
    Unseal(Interval),
    /// Sets the time limit of a program's call, in milliseconds. Alone in the first change of the policy, it also migrates a cluster
    /// that started before protocol version 4 (R40).
    CallTime(u64),
}

/// A change to one account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AccountEdit {
    /// Creates the account, without clients, rights or space.
    Create,
    /// Authorises a client with exactly these keys, and moves it into the account.
    AddKey {
        /// Both keys, so that no single operator can choose the transport key.
        keys: ClientEntry,
        /// The [user](AccountKey::user) to bind it to.
        user: Option<String>,
    },
    /// Revokes one of the account's clients permanently.
    RevokeKey(ClientId),
    /// Gives a right for keys for which the account does not have it.
    Grant(Right, Interval),
    /// Takes a right away.
    Revoke(Right, Interval),
    /// Takes all rights away.
    RevokeAll,
    /// Gives or takes the right to compact.
    Compaction(bool),
    /// Sets the quota, in bytes.
    Quota(u64),
    /// Sets the limit on leases.
    Leases(u64),
}

/// The reason why edits do not apply to a policy, in words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(String);

pub(super) fn require(condition: bool, problem: impl FnOnce() -> String) -> Result<(), PolicyError> {
    if condition { Ok(()) } else { Err(PolicyError(problem())) }
}

fn require_keys(keys: &Interval) -> Result<(), PolicyError> {
    require(!keys.is_empty(), || format!("the range is empty ({keys}): its end must be above its start"))
}

impl PolicyEdit {
    /// The first version of the store that accepts the edit.
    #[doc(hidden)]
    pub const fn first_store_version(&self) -> u32 {
        match self {
            Self::Account(..) | Self::Guard(_) | Self::Unguard(_) => ACCESS_STORE_VERSION,
            Self::AppendOnly(_) => ZONES_STORE_VERSION,
            Self::Seal(_) | Self::Unseal(_) => SEALING_STORE_VERSION,
            Self::CallTime(_) => PROGRAM_STORE_VERSION,
        }
    }

    /// Whether the edit applies to a store that holds a program's state, or to one that does not. A program would pass by guards
    /// and seals.
    #[doc(hidden)]
    pub const fn suits(&self, is_programs: bool) -> bool {
        match self {
            Self::Account(..) => true,
            Self::CallTime(_) => is_programs,
            Self::Guard(_) | Self::Unguard(_) | Self::AppendOnly(_) | Self::Seal(_) | Self::Unseal(_) => !is_programs,
        }
    }

    /// The change to the cluster's clients that belongs to this edit.
    pub(in crate::kv) fn membership_operation(&self) -> Option<MembershipOperation> {
        match self {
            Self::Account(_, AccountEdit::AddKey { keys, .. }) => {
                Some(MembershipOperation::Add { client: keys.clone(), role: ClientRole::Write })
            }
            Self::Account(_, AccountEdit::RevokeKey(client)) => Some(MembershipOperation::Revoke { client: *client }),
            _ => None,
        }
    }
}

impl Policy {
    /// The next revision of the policy, for a store with this quota and this limit on results.
    pub fn edited(&self, edits: &[PolicyEdit], quota_bytes: u64, max_result_bytes: usize) -> Result<Self, PolicyError> {
        require(!edits.is_empty(), || "the change is empty".to_owned())?;
        let mut next = Self { revision: self.revision.saturating_add(1), ..self.clone() };
        edits.iter().try_for_each(|edit| next.apply(edit))?;
        // The store's quota may have been lowered since, which must not prevent a revocation.
        let [before, bytes] = [self, &next].map(|policy| policy.assigned(|account| account.quota_bytes));
        require(bytes <= quota_bytes.max(before), || {
            format!(
                "the accounts' quotas add up to {bytes} bytes, but the store has {quota_bytes}: lower one, or run pbft change quota"
            )
        })?;
        let leases = next.assigned(|account| account.max_leases);
        require(leases <= MAX_LEASES, || {
            format!("the accounts' leases add up to {leases}, but the store has {MAX_LEASES}: lower a limit")
        })?;
        // Operators must be able to read the policy, together with the accounts' usage.
        let maximum = MAX_POLICY_BYTES.min(max_result_bytes / 2);
        require(codec::encoded_size(&next) <= maximum, || {
            format!("the policy would exceed {maximum} bytes: use fewer or shorter ranges")
        })?;
        Ok(next)
    }

    fn apply(&mut self, edit: &PolicyEdit) -> Result<(), PolicyError> {
        match edit {
            PolicyEdit::Account(name, edit) => self.edit_account(name, edit),
            PolicyEdit::Guard(guard) => self.add_guard(guard),
            PolicyEdit::AppendOnly(guard) => {
                self.add_guard(guard)?;
                self.append_only.insert(guard.keys.clone());
                Ok(())
            }
            PolicyEdit::Unguard(keys) => {
                self.append_only.remove(keys);
                let removed = self.guards.extract_if(.., |guard| guard.keys == *keys).count();
                require(removed > 0, || format!("there is no guard on exactly {keys}: see pbft account list"))
            }
            PolicyEdit::CallTime(millis) => {
                require(CALL_MILLIS.contains(millis), || "a call's time must be from 1s to 10m".to_owned())
            }
            PolicyEdit::Seal(range) => self.seal(range),
            PolicyEdit::Unseal(keys) => {
                require(self.sealed.remove(keys), || format!("there is no sealed range of exactly {keys}: see pbft account list"))
            }
        }
    }

    fn seal(&mut self, range: &SealedRange) -> Result<(), PolicyError> {
        let SealedRange { keys, contact, .. } = range;
        require_keys(keys)?;
        require(ClusterAction::is_valid_name(contact), || {
            format!("{contact:?} is not a valid contact: use up to 64 ASCII letters, digits and characters from -_.@")
        })?;
        self.sealed.remove(keys);
        if let Some(other) = self.sealed.overlapping(keys) {
            return Err(PolicyError(format!(
                "the range ({keys}) overlaps the sealed range of {}: choose one that does not",
                other.keys
            )));
        }
        self.sealed.insert(range.clone());
        let fits = self.sealed.all().len() <= MAX_SEALED_RANGES && codec::encoded_size(&self.sealed) <= MAX_SEALED_BYTES;
        require(fits, || {
            format!("a store has at most {MAX_SEALED_RANGES} sealed ranges, of {MAX_SEALED_BYTES} bytes together: join some")
        })
    }

    fn account_mut(&mut self, name: &str) -> Result<&mut Account, PolicyError> {
        let found = self.accounts.iter_mut().find(|account| account.name == name);
        found.ok_or_else(|| PolicyError(format!("there is no account {name:?}: see pbft account list")))
    }

    fn edit_account(&mut self, name: &str, edit: &AccountEdit) -> Result<(), PolicyError> {
        match edit {
            AccountEdit::Create => self.create(name)?,
            AccountEdit::AddKey { keys, user } => {
                self.add_key(name, AccountKey { client: keys.signing_key, user: user.clone() })?
            }
            AccountEdit::RevokeKey(client) => {
                let owner = self.take_key(*client);
                require(owner == name, || format!("client {client} belongs to the account {owner}, not to {name:?}"))?;
            }
            AccountEdit::Grant(right, keys) => {
                require_keys(keys)?;
                let own = self.account_mut(name)?.keys_with_mut(*right);
                require(!own.overlaps(keys), || {
                    format!("the range ({keys}) overlaps one that {name} may {} already: revoke that one first", right.verb())
                })?;
                own.insert(keys.clone());
            }
            AccountEdit::Revoke(right, keys) => {
                require_keys(keys)?;
                let own = self.account_mut(name)?.keys_with_mut(*right);
                require(own.overlaps(keys), || {
                    format!("{name} has no right to {} {keys}: see pbft account show {name}", right.verb())
                })?;
                own.remove(keys);
            }
            AccountEdit::RevokeAll => {
                let account = self.account_mut(name)?;
                (account.read, account.write, account.may_compact) = Default::default();
            }
            AccountEdit::Compaction(is_allowed) => self.account_mut(name)?.may_compact = *is_allowed,
            AccountEdit::Quota(_) | AccountEdit::Leases(_) if name == DEFAULT_ACCOUNT => {
                return Err(PolicyError("the account default has no limits of its own: it gets what the others leave".to_owned()));
            }
            AccountEdit::Quota(bytes) => self.account_mut(name)?.quota_bytes = *bytes,
            AccountEdit::Leases(count) => self.account_mut(name)?.max_leases = *count,
        }
        Ok(())
    }

    fn create(&mut self, name: &str) -> Result<(), PolicyError> {
        require(ClusterAction::is_valid_name(name), || {
            format!("{name:?} is not a valid name: use up to 64 ASCII letters, digits and characters from -_.@")
        })?;
        let is_free = self.accounts.iter().all(|account| !account.name.eq_ignore_ascii_case(name));
        require(is_free, || format!("the account {name} exists already: change it with pbft account grant"))?;
        require(self.accounts.len() < MAX_ACCOUNTS, || format!("a store has at most {MAX_ACCOUNTS} accounts: reuse one"))?;
        self.accounts.push(Account::named(name));
        Ok(())
    }

    fn add_key(&mut self, name: &str, key: AccountKey) -> Result<(), PolicyError> {
        let is_valid = key.user.iter().all(|user| (1..=MAX_USER_NAME_BYTES).contains(&user.len()));
        require(is_valid, || format!("a user's name must have 1 to {MAX_USER_NAME_BYTES} bytes"))?;
        self.take_key(key.client);
        let keys = &mut self.account_mut(name)?.keys;
        keys.push(key);
        require(keys.len() <= MAX_KEYS_PER_ACCOUNT, || format!("an account has at most {MAX_KEYS_PER_ACCOUNT} clients: revoke one"))
    }

    /// Removes a client from its account, and returns that account's name.
    fn take_key(&mut self, client: ClientId) -> &str {
        for account in &mut self.accounts {
            if account.keys.extract_if(.., |key| key.client == client).count() > 0 {
                return &account.name;
            }
        }
        DEFAULT_ACCOUNT
    }

    fn add_guard(&mut self, guard: &Guard) -> Result<(), PolicyError> {
        let Guard { keys, accounts, threshold } = guard;
        require_keys(keys)?;
        let count = BTreeSet::from_iter(accounts).len();
        require(count == accounts.len() && count <= MAX_GUARD_ACCOUNTS, || {
            format!("a guard lists at most {MAX_GUARD_ACCOUNTS} accounts, each once")
        })?;
        for name in accounts {
            require(self.account_mut(name)?.name != DEFAULT_ACCOUNT, || {
                "the account default cannot approve: name others".to_owned()
            })?;
        }
        require((1..=count).contains(&(*threshold as usize)), || {
            format!("a guard of {count} accounts cannot require {threshold} approvals: choose 1 to {count}")
        })?;
        self.guards.retain(|other| other.keys != *keys);
        let own = KeySet::from_iter([keys.clone()]);
        for other in &self.guards {
            require(!own.overlaps(&other.keys), || {
                format!("the range ({keys}) overlaps the guard on {}: remove that first", other.keys)
            })?;
        }
        self.guards.push(guard.clone());
        self.append_only.remove(keys);
        require(self.guards.len() <= MAX_GUARDS, || format!("a store has at most {MAX_GUARDS} guards: join some"))
    }
}
