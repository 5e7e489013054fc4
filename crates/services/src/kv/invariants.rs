//! Checks the store's counters and indexes against its entries.

use super::access::{AccountId, DEFAULT_ID};
use super::bounds::Bounds;
use super::bounds::FIRST_RESERVED_KEY;
use super::register::row_bytes;
use super::state::{State, quota_bytes};
use super::table::{EntryRef, LeaseSize};
use super::work::Work;
use super::{LeaseId, RangeEnd};
use pbft_invariant::{Checked, ensure, ensure_equal};
use std::collections::BTreeMap;
use std::sync::Arc;

impl State {
    pub(super) fn check_invariants(&self) -> Checked {
        let work = Work::new(u64::MAX);
        let starts = [&[][..]].into_iter().chain(self.is_programs().then_some(FIRST_RESERVED_KEY));
        let entries = Vec::from_iter(starts.flat_map(|start| self.entries.range(&Bounds::new(start, &RangeEnd::Last), &work)));
        ensure_equal("the number of entries", self.entries.len(), entries.len() as u64)?;
        ensure(entries.is_sorted_by(|one, next| one.key() < next.key()), "each key has one entry")?;
        for metadata in entries.iter().map(EntryRef::metadata) {
            let revisions = [metadata.create_revision, metadata.mod_revision, self.revision];
            ensure(revisions.is_sorted(), "an entry was last changed between its creation and the current revision")?;
        }
        self.check_byte_counts(&entries, &work)?;
        self.check_lease_index(&entries, &work)?;
        for (id, proposal) in self.access.proposals() {
            let owner = self.leases.get(*id).map(|lease| lease.account);
            ensure_equal("the owner of a joint write's lease", owner, Some(proposal.proposer.account))?;
        }
        self.entries.buckets.check_invariants()?;
        if let Some(map) = &self.entries.map {
            map.check_invariants()?;
        }
        self.leases.check_invariants()?;
        self.history.check_invariants(self.revision)
    }

    fn check_byte_counts(&self, entries: &[EntryRef<'_>], work: &Work) -> Checked {
        let of_entries = entries.iter().map(|entry| (entry.account(), quota_bytes(entry)));
        let rows = self.entries.map.iter().flat_map(|map| map.register_rows(&[], None, work));
        let of_rows = rows.map(|row| (row.account(), row_bytes(row.key().len(), row.value_len())));
        let mut counted: BTreeMap<AccountId, u64> = BTreeMap::new();
        for (account, bytes) in of_entries.chain(of_rows) {
            let sum = counted.entry(account).or_default();
            *sum = sum.saturating_add(bytes);
        }
        ensure_equal("the bytes that count towards the quota", self.entry_bytes, counted.values().sum())?;
        let accounts = (0..=AccountId::MAX).take(self.access.policy().accounts.len());
        for account in accounts.filter(|account| *account != DEFAULT_ID) {
            let kept = self.account_bytes.get(&account).copied().unwrap_or(0);
            ensure_equal("the bytes of an account", kept, counted.get(&account).copied().unwrap_or(0))?;
        }
        Ok(())
    }

    fn check_lease_index(&self, entries: &[EntryRef<'_>], work: &Work) -> Checked {
        let mut by_lease: BTreeMap<LeaseId, Vec<Arc<[u8]>>> = self.leases.iter().map(|(id, _)| (id, Vec::new())).collect();
        for entry in entries.iter().filter(|entry| entry.metadata().lease != 0) {
            by_lease.entry(entry.metadata().lease).or_default().push(entry.key().into());
        }
        for (id, keys) in by_lease {
            ensure(self.leases.get(id).is_some() || self.access.has_accounts(), "only a guard lets a key outlive its lease")?;
            let size = LeaseSize { keys: keys.len(), key_bytes: keys.iter().map(|key| key.len()).sum() };
            ensure_equal("the size of a lease", self.entries.lease_size(id), size)?;
            ensure_equal("the keys of a lease", self.entries.lease_keys(id, work), keys)?;
        }
        Ok(())
    }
}
