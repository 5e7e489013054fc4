//! The side effects of a change of the policy on logins, guards and leases. The store acts on them, and the tools explain them.

use super::edit::{AccountEdit, PolicyEdit};
use super::policy::{Account, AccountId, AccountKey, DEFAULT_ID, Guard, Policy};
use pbft_message::ClientId;
use std::collections::BTreeMap;

/// Edits, with the policies before and after them.
#[doc(hidden)]
pub struct Transition<'a> {
    pub before: &'a Policy,
    pub after: &'a Policy,
    pub edits: &'a [PolicyEdit],
}

/// A gateway key that changes its account. A key that is new to the cluster seems to come from the default account.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Move {
    pub client: ClientId,
    pub from: AccountId,
    pub to: AccountId,
}

impl Transition<'_> {
    /// The keys that change their account, and are bound to no user before or after.
    pub fn moves(&self) -> Vec<Move> {
        let before: BTreeMap<ClientId, (AccountId, &AccountKey)> =
            listed_keys(self.before).map(|(id, key)| (key.client, (id, key))).collect();
        let mut moves = Vec::new();
        for (to, key) in listed_keys(self.after).filter(|(_, key)| key.user.is_none()) {
            let from = match before.get(&key.client) {
                Some((_, earlier)) if earlier.user.is_some() => continue,
                Some((from, _)) => *from,
                None => DEFAULT_ID,
            };
            if from != to {
                moves.push(Move { client: key.client, from, to });
            }
        }
        moves
    }

    /// Whether an account had no client, so that giving it users locks nobody out.
    pub fn was_vacant(&self, id: AccountId) -> bool {
        id != DEFAULT_ID && self.before.accounts.get(usize::from(id)).is_none_or(|account| account.keys.is_empty())
    }

    /// The accounts that lose the right to write some key.
    pub fn narrowed_writers(&self) -> impl Iterator<Item = AccountId> {
        let pairs = (0..=AccountId::MAX).zip(self.before.accounts.iter().zip(&self.after.accounts));
        pairs.filter(|(_, (old, new))| !old.write.intervals().iter().all(|keys| new.write.covers(keys))).map(|(id, _)| id)
    }

    /// The guards after the change, without the accounts that lose all rights, or their last right to read a guard's keys.
    /// An account that never had that right, such as a notary, stays.
    pub fn guards_without_expelled(&self) -> Vec<Guard> {
        let has_rights = |account: &Account| !account.read.intervals().is_empty() || !account.write.intervals().is_empty();
        let pairs = self.before.accounts.iter().zip(&self.after.accounts);
        let emptied = pairs.filter(|(old, new)| has_rights(old) && !has_rights(new));
        let mut stripped: Vec<&String> = emptied.map(|(old, _)| &old.name).collect();
        for edit in self.edits {
            if let PolicyEdit::Account(name, AccountEdit::RevokeAll) = edit
                && !stripped.contains(&name)
            {
                stripped.push(name);
            }
        }
        let mut guards = self.after.guards.clone();
        for Guard { keys, accounts, .. } in &mut guards {
            let reads = |account: &Account| account.read.overlaps(keys);
            let is_affected = |name: &String| stripped.contains(&name) || self.before.account(name).is_some_and(reads);
            accounts.retain(|name| self.after.account(name).is_some_and(reads) || !is_affected(name));
        }
        guards
    }
}

fn listed_keys(policy: &Policy) -> impl Iterator<Item = (AccountId, &AccountKey)> {
    (0..=AccountId::MAX).zip(&policy.accounts).flat_map(|(id, account)| account.keys.iter().map(move |key| (id, key)))
}
