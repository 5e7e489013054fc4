//! Drafts the edits with which an organisation leaves or joins. Replicas only apply such edits, so these choices may change.

use super::edit::{AccountEdit, PolicyEdit, PolicyError, require};
use super::founders::require_unreserved;
use super::key_set::{Interval, KeySet};
use super::past::PolicyPast;
use super::policy::{Account, DEFAULT_ACCOUNT, MAX_LEASES, Policy, Right};
use pbft_message::{ClientEntry, ClientId};

/// An organisation that joins, and the accounts from which its own is derived.
#[doc(hidden)]
#[derive(Debug)]
pub struct Admission<'a> {
    /// The name of the organisation and of its account.
    pub name: &'a str,
    /// Its client.
    pub client: ClientEntry,
    /// The accounts of the present organisations.
    pub peers: &'a [&'a Account],
    /// The accounts that the same change retires.
    pub replaced: &'a [&'a Account],
    /// The store's quota.
    pub quota_bytes: u64,
    /// The rights that the policy's earlier revisions have granted.
    pub past: &'a PolicyPast,
}

impl Policy {
    /// The name of the account that lists a client.
    #[doc(hidden)]
    pub fn account_listing(&self, client: ClientId) -> Option<&str> {
        let lists_client = |account: &&Account| account.keys.iter().any(|key| key.client == client);
        self.accounts.iter().find(lists_client).map(|account| account.name.as_str())
    }

    /// The edits that take everything from `accounts`, and revoke `clients` wherever they are. There are none if nothing is left.
    #[doc(hidden)]
    pub fn expulsion_edits(&self, accounts: &[&Account], clients: &[ClientId]) -> Vec<PolicyEdit> {
        let mut all = Vec::new();
        for account in accounts {
            let mut edits: Vec<AccountEdit> = account.keys.iter().map(|key| AccountEdit::RevokeKey(key.client)).collect();
            // This edit also takes the account out of its guards, which may list it although it has no rights.
            let is_in_guard = self.guards.iter().any(|guard| guard.accounts.contains(&account.name));
            if account.has_rights() || is_in_guard {
                edits.push(AccountEdit::RevokeAll);
            }
            if account.quota_bytes > 0 || account.max_leases > 0 {
                edits.extend([AccountEdit::Quota(0), AccountEdit::Leases(0)]);
            }
            all.extend(edits.into_iter().map(|edit| PolicyEdit::Account(account.name.clone(), edit)));
        }
        for client in clients {
            let name = self.account_listing(*client).unwrap_or(DEFAULT_ACCOUNT);
            let edit = PolicyEdit::Account(name.to_owned(), AccountEdit::RevokeKey(*client));
            if !all.contains(&edit) {
                all.push(edit);
            }
        }
        all
    }

    /// The edits that give a newcomer an account. They must follow those that retire the replaced accounts.
    ///
    /// If the operators have prepared an account with rights, it keeps its rights and limits. Otherwise it gets the range with
    /// its name only if no other account has ever had that range.
    #[doc(hidden)]
    pub fn admission_edits(&self, admission: &Admission<'_>) -> Result<Vec<PolicyEdit>, PolicyError> {
        let name = admission.name;
        require_unreserved(name)?;
        let existing = self.account(name);
        // Otherwise a newcomer could get another's account by its choice of name.
        require(existing.is_none_or(|account| account.keys.is_empty()), || {
            format!("the account {name} has other clients: ask for another name, or first run pbft account grant {name} --key")
        })?;
        let has_rights = existing.is_some_and(Account::has_rights);
        require(!has_rights || admission.past.is_prepared(name), || {
            format!(
                "the account {name} may have its rights from an earlier holder: ask for another name, or first run pbft account \
                 revoke {name} --all. To give the newcomer those rights, first run pbft account grant {name} --key"
            )
        })?;
        let mut edits = Vec::new();
        if existing.is_none() {
            edits.push(AccountEdit::Create);
        }
        edits.push(AccountEdit::AddKey { keys: admission.client.clone(), user: None });
        if !has_rights {
            edits.push(AccountEdit::Quota(self.share_for(admission, admission.quota_bytes, |account| account.quota_bytes)));
            edits.push(AccountEdit::Leases(self.share_for(admission, MAX_LEASES, |account| account.max_leases)));
            let own = Some(Interval::prefix(format!("{name}/"))).filter(|keys| self.is_free(keys, admission.past));
            for right in [Right::Read, Right::Write] {
                let mut keys = common_keys(admission.peers, right);
                if let Some(own) = &own {
                    keys.insert(own.clone());
                }
                edits.extend(keys.intervals().iter().map(|keys| AccountEdit::Grant(right, keys.clone())));
            }
        }
        let mut all: Vec<PolicyEdit> = edits.into_iter().map(|edit| PolicyEdit::Account(name.to_owned(), edit)).collect();
        all.extend(self.inherited_seats(admission));
        Ok(all)
    }

    /// Whether these keys are nobody's. An account that may read the whole store, such as an auditor's, claims no range.
    fn is_free(&self, keys: &Interval, past: &PolicyPast) -> bool {
        let relies_on_keys = |account: &Account| account.read.overlaps(keys) && account.read != KeySet::all();
        !past.was_writable(keys) && !self.accounts.iter().any(relies_on_keys)
    }

    /// A newcomer's share of a `total`: that of the replaced accounts, or else the smallest of its peers', as far as there is room.
    fn share_for(&self, admission: &Admission<'_>, total: u64, limit: fn(&Account) -> u64) -> u64 {
        let released = admission.replaced.iter().map(|account| limit(account)).fold(0, u64::saturating_add);
        if released > 0 {
            return released;
        }
        let free = total.saturating_sub(self.assigned(limit));
        let smallest = admission.peers.iter().map(|account| limit(account)).filter(|share| *share > 0).min();
        smallest.unwrap_or(free / 2).min(free)
    }

    /// The edits that give a newcomer the place of a replaced account in each guard.
    fn inherited_seats(&self, admission: &Admission<'_>) -> Vec<PolicyEdit> {
        let is_replaced = |name: &&mut String| admission.replaced.iter().any(|account| account.name == **name);
        let mut edits = Vec::new();
        for old in &self.guards {
            // No edit can set a guard that has too few accounts.
            let is_usable = old.accounts.len() >= old.threshold as usize;
            if !is_usable || old.accounts.iter().any(|name| name == admission.name) {
                continue;
            }
            let mut guard = old.clone();
            let Some(seat) = guard.accounts.iter_mut().find(is_replaced) else { continue };
            admission.name.clone_into(seat);
            edits.push(if self.is_append_only(old) { PolicyEdit::AppendOnly(guard) } else { PolicyEdit::Guard(guard) });
        }
        edits
    }
}

impl Account {
    pub(super) fn has_rights(&self) -> bool {
        self.may_compact || !self.read.intervals().is_empty() || !self.write.intervals().is_empty()
    }
}

/// The keys for which all these accounts have a right. A single account shares nothing.
fn common_keys(accounts: &[&Account], right: Right) -> KeySet {
    if accounts.len() < 2 {
        return KeySet::default();
    }
    accounts.iter().fold(KeySet::all(), |common, account| common.intersection(account.keys_with(right)))
}
