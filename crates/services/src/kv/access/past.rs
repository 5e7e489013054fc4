//! Works out from the policy's earlier changes which keys and accounts a newcomer must not get through its choice of name.

use super::edit::PolicyEdit;
use super::key_set::{Interval, KeySet};
use super::policy::{Policy, Right};
use std::collections::BTreeSet;

/// The rights that the earlier revisions of a policy have given. The default value knows nothing, and so takes everything to be in use.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct PolicyPast {
    /// The keys that no account could ever write.
    never_writable: KeySet,
    /// The accounts whose rights no client has held.
    unused_accounts: BTreeSet<String>,
}

impl PolicyPast {
    /// Replays `changes` on the `first` policy. Nothing is known if they do not lead to the `current` one, because some are missing.
    pub fn replay(first: Policy, changes: &[Vec<PolicyEdit>], current: &Policy) -> Self {
        let mut past = Self { never_writable: KeySet::all(), unused_accounts: BTreeSet::new() };
        let mut policy = first;
        past.add(&policy, None);
        for edits in changes {
            let Ok(next) = policy.edited(edits, u64::MAX, usize::MAX) else { return Self::default() };
            past.add(&next, Some(&policy));
            policy = next;
        }
        if policy.revision == current.revision { past } else { Self::default() }
    }

    fn add(&mut self, policy: &Policy, previous: Option<&Policy>) {
        for account in &policy.accounts {
            self.never_writable = self.never_writable.without(account.keys_with(Right::Write));
            let is_new = previous.is_some_and(|previous| previous.account(&account.name).is_none());
            if !account.keys.is_empty() {
                self.unused_accounts.remove(&account.name);
            } else if is_new || !account.has_rights() {
                self.unused_accounts.insert(account.name.clone());
            }
        }
    }

    /// Whether these keys may hold data or history.
    pub(super) fn was_writable(&self, keys: &Interval) -> bool {
        !KeySet::from_iter([keys.clone()]).without(&self.never_writable).intervals().is_empty()
    }

    /// Whether the operators have given this account its present rights while it had no client.
    pub(super) fn is_prepared(&self, account: &str) -> bool {
        self.unused_accounts.contains(account)
    }
}
