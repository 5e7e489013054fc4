//! The accounts' shares of the quota and of the leases (R28).
//!
//! An entry counts against the account that wrote it last. Entries without a writer count against the default account.

use super::access::{AccountId, DEFAULT_ID, MAX_LEASES};
use super::changes::Change;
use super::refusal::Refusal;
use super::state::{LEASE_BYTES, State, quota_bytes, stored_quota_bytes};
use super::{AccountUsage, StoreError};
use pbft_invariant::deduct;

impl State {
    pub(super) fn account_usage(&self, id: AccountId) -> AccountUsage {
        let entry_bytes = match id {
            DEFAULT_ID => {
                let mut rest = self.entry_bytes;
                deduct(&mut rest, self.account_bytes.values().sum());
                rest
            }
            _ => self.account_bytes.get(&id).copied().unwrap_or(0),
        };
        let (policy, leases) = (self.access.policy(), self.leases.count_of(id) as u64);
        AccountUsage {
            used_bytes: entry_bytes.saturating_add(leases.saturating_mul(LEASE_BYTES)),
            quota_bytes: policy.share(id, self.quota, |account| account.quota_bytes),
            leases,
            max_leases: policy.share(id, MAX_LEASES, |account| account.max_leases),
        }
    }

    /// Refuses changes that would grow the account or the store beyond its quota.
    pub(super) fn check_space(&self, id: AccountId, changes: &[Change]) -> Result<(), StoreError> {
        self.check_account_space(id, changes)?;
        self.check_quota(self.growth(changes))
    }

    /// Like [`check_space`](Self::check_space), for changes that also add `register_bytes` to the register.
    pub(super) fn check_registered_space(&self, id: AccountId, changes: &[Change], register_bytes: u64) -> Result<(), StoreError> {
        let written: u64 = changes.iter().filter_map(|change| change.entry.as_ref()).map(stored_quota_bytes).sum();
        let mut store_growth = written.saturating_add(register_bytes);
        let mut account_growth = store_growth;
        for old in changes.iter().filter_map(|change| self.entries.get(&change.key)) {
            store_growth = store_growth.saturating_sub(quota_bytes(&old));
            if old.account() == id {
                account_growth = account_growth.saturating_sub(quota_bytes(&old));
            }
        }
        self.check_account_quota(id, account_growth)?;
        self.check_quota(store_growth)
    }

    pub(super) fn check_account_space(&self, id: AccountId, changes: &[Change]) -> Result<(), StoreError> {
        let added: u64 = changes.iter().filter_map(|change| change.entry.as_ref()).map(stored_quota_bytes).sum();
        // The lookups are needed only near the quota.
        self.check_account_quota(id, added).or_else(|_| {
            let replaced = changes.iter().filter_map(|change| self.entries.get(&change.key)).filter(|old| old.account() == id);
            self.check_account_quota(id, added.saturating_sub(replaced.map(|old| quota_bytes(&old)).sum()))
        })
    }

    /// Checks that an account may have one more lease.
    pub(super) fn check_account_leases(&self, id: AccountId) -> Result<(), StoreError> {
        let AccountUsage { leases, max_leases, .. } = self.account_usage(id);
        if leases >= max_leases {
            return Err(Refusal::AccountLeases.above(max_leases).into());
        }
        self.check_account_quota(id, LEASE_BYTES)
    }

    fn check_account_quota(&self, id: AccountId, growth: u64) -> Result<(), StoreError> {
        if growth == 0 || !self.access.has_accounts() {
            return Ok(());
        }
        let AccountUsage { used_bytes, quota_bytes: quota, .. } = self.account_usage(id);
        if used_bytes.saturating_add(growth) <= quota { Ok(()) } else { Err(StoreError::NoSpace { quota }) }
    }
}
