//! The one place that changes the store's entries.

use super::Cursor;
use super::access::{AccountId, DEFAULT_ID, EncodedStamp, Writer};
use super::changes::Change;
use super::history::{Budget, Kept, Previous, Record, Stamps};
use super::state::{State, quota_bytes, stored_quota_bytes};
use super::table::EntryRef;
use pbft_chunkmap::Bytes;
use pbft_invariant::deduct;

impl State {
    /// Applies the changes as the next revision. Without changes, the revision stays.
    pub(super) fn commit(&mut self, changes: Vec<Change>, writer: Option<&Writer>) {
        self.commit_for(writer.map_or(DEFAULT_ID, |writer| writer.account), changes, writer);
    }

    /// Like [`commit`](Self::commit), for changes that an account may cause without being their writer.
    pub(super) fn commit_for(&mut self, account: AccountId, changes: Vec<Change>, writer: Option<&Writer>) {
        if changes.is_empty() {
            return;
        }
        self.revision = self.revision.saturating_add(1);
        self.is_revised = true;
        // A resumed import would remove this client's change.
        if writer.is_some() {
            self.is_importing = false;
        }
        let rules = self.rules();
        let stamp =
            EncodedStamp::new(account, writer.filter(|_| rules.has_access_control), self.time.filter(|_| rules.has_audit_trail));
        self.history.discards.observe(self.revision, self.time.unwrap_or(0));

        let budget = self.history_budget();
        let max_copied = self.history.size().copied().saturating_add(budget.records);
        let mut kept = budget.allows(&changes);
        for (index, change) in (0..).zip(changes) {
            // A revision that exceeds the history's budget loses the entries that it replaced, so they need not be read.
            if rules.is_on_disk && self.history.size().copied() > max_copied {
                kept = Kept::Events;
            }
            let at = Cursor { revision: self.revision, index };
            if self.history.is_note(&change.key) {
                self.add_note(change, at, stamp.account, kept);
            } else {
                self.apply(change, at, &stamp, kept);
            }
        }
        if kept == Kept::Events {
            self.history.compact_changed(self.revision);
        }
        self.history.shrink(self.history_budget(), self.revision);
    }

    /// Applies the changes as the next revision, and discards the history.
    pub(super) fn commit_unrecorded(&mut self, changes: Vec<Change>) {
        self.revision = self.revision.saturating_add(1);
        for change in changes {
            self.write(&change, Kept::Nothing, &EncodedStamp::default());
        }
        self.skip_to(self.revision);
    }

    fn apply(&mut self, change: Change, at: Cursor, stamp: &EncodedStamp, kept: Kept) {
        let (previous, previous_stamp) = self.write(&change, kept, stamp).unzip();
        let Change { key, entry } = change;
        if kept == Kept::Nothing {
            self.history.omit(&key, at, stamp.account);
        } else if self.rules().has_commands {
            let stamps = Stamps::new(&previous_stamp.unwrap_or_default(), if entry.is_none() { &stamp.bytes } else { &[] });
            self.history.push(Record { at, key, previous, stamps }, stamp.account, self.entries.map.as_ref());
        }
    }

    /// Changes the table and the counts. Returns the replaced entry with its stamp, if the history is to keep them.
    fn write(&mut self, Change { key, entry }: &Change, kept: Kept, stamp: &EncodedStamp) -> Option<(Previous, Bytes)> {
        let old = self.entries.get(key);
        let old_lease = old.as_ref().map(|old| old.metadata().lease);
        let old_account = old.as_ref().map_or(DEFAULT_ID, EntryRef::account);
        let removed = old.as_ref().map_or(0, quota_bytes);
        let replaced = old.filter(|_| kept == Kept::All).map(|old| self.history.keep(&old));

        self.entries.set(key, entry.as_ref(), old_lease, stamp);
        let added = entry.as_ref().map_or(0, stored_quota_bytes);
        self.count_bytes(old_account, |bytes| deduct(bytes, removed));
        // The state lists each account that was ever counted. Before version 4, an expiry has no stamp and adds none.
        if entry.is_some() || !stamp.bytes.is_empty() {
            self.count_bytes(stamp.account, |bytes| *bytes = bytes.saturating_add(added));
        }
        replaced
    }

    /// A note's record holds the note itself in place of a replaced entry.
    fn add_note(&mut self, Change { key, entry }: Change, at: Cursor, account: AccountId, kept: Kept) {
        if kept == Kept::Nothing {
            return self.history.omit(&key, at, account);
        }
        let previous = entry.filter(|_| kept == Kept::All).map(Previous::InMemory);
        self.history.push(Record { at, key, previous, stamps: Stamps::default() }, account, self.entries.map.as_ref());
    }

    fn history_budget(&self) -> Budget {
        match &self.entries.map {
            Some(map) if self.rules().has_zones => {
                Budget::divided(self.quota, self.quota.saturating_sub(self.entry_bytes), map.segment_bytes() as u64)
            }
            _ => Budget::single(self.quota),
        }
    }

    /// Changes the count of the entries' bytes, for the store and for an account.
    pub(super) fn count_bytes(&mut self, account: AccountId, change: impl Fn(&mut u64)) {
        change(&mut self.entry_bytes);
        if account != DEFAULT_ID {
            change(self.account_bytes.entry(account).or_default());
        }
    }
}
