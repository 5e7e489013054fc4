//! Adds entries to the register.

use super::rows::{Row, RowKey};
use crate::kv::access::{AccountId, DEFAULT_ID, Stamp};
use crate::kv::changes::Change;
use crate::kv::entries::{Metadata, StoredEntry};
use crate::kv::state::State;
use crate::kv::work::Work;
use crate::kv::{ApprovedAction, ChangedKey, JointRecord, RecordedVersion, RegisterEntry, StoreError};
use pbft_crypto::Digest;

impl State {
    /// Whether a joint write has ever deleted this key from an append-only range.
    pub(in crate::kv) fn was_jointly_deleted(&self, key: &[u8]) -> bool {
        self.register_entries > 0 && self.has_row(RowKey::Deleted(key))
    }

    /// Records a change of the policy or the configuration. A full store must not lock the operators out, so this needs no space.
    pub(in crate::kv) fn register_cluster_change(&mut self, action: ApprovedAction, time: u64) {
        let number = self.register_entries.saturating_add(1);
        let entry = RegisterEntry { number, time, revision: self.revision, action };
        let rows = vec![Row::new(RowKey::Entry(number), &entry), Row::new(RowKey::ClusterIndex(number), &())];
        self.append_entry(DEFAULT_ID, rows);
    }

    /// Records a joint write whose changes are about to be committed. Fails without effect unless there is space for both.
    pub(in crate::kv) fn register_joint_write(
        &mut self,
        proposer: AccountId,
        record: JointRecord,
        changes: &[Change],
        work: &Work,
    ) -> Result<(), StoreError> {
        let number = self.register_entries.saturating_add(1);
        let revision = if changes.is_empty() { self.revision } else { self.revision.saturating_add(1) };
        let entry = RegisterEntry { number, time: self.time.unwrap_or(0), revision, action: ApprovedAction::JointWrite(record) };
        let mut rows = Vec::new();
        let mut add = |row: Row| work.pay(row.writing()).map(|()| rows.push(row));
        add(Row::new(RowKey::Entry(number), &entry))?;
        for (position, change) in (0..).zip(changes) {
            let key = &*change.key;
            add(Row::new(RowKey::ChangedKey { number, position }, &self.changed_key(change, work)?))?;
            add(Row::new(RowKey::KeyIndex { key, number }, &position))?;
            if change.entry.is_none() && self.access.is_append_only(key) && !self.was_jointly_deleted(key) {
                add(Row::new(RowKey::Deleted(key), &()))?;
            }
        }
        self.check_registered_space(proposer, changes, rows.iter().map(Row::bytes).sum())?;
        self.append_entry(proposer, rows);
        Ok(())
    }

    fn changed_key(&self, change: &Change, work: &Work) -> Result<ChangedKey, StoreError> {
        let mut changed = ChangedKey {
            key: (&*change.key).into(),
            replaced: None,
            written: change.entry.as_ref().map(recorded_version),
            replaced_author: None,
            replaced_time: None,
        };
        if let Some(old) = self.entries.get(&change.key) {
            work.pay(old.loading())?;
            let (old, stamp) = old.load_with_stamp();
            let stamp = Stamp::decode(&stamp);
            changed.replaced = Some(recorded_version(&old));
            changed.replaced_author = stamp.writer.map(|writer| writer.author(self.access.policy()));
            changed.replaced_time = stamp.time;
        }
        Ok(changed)
    }
}

fn recorded_version(entry: &StoredEntry) -> RecordedVersion {
    let Metadata { create_revision, mod_revision, version, .. } = entry.metadata();
    RecordedVersion { create_revision, mod_revision, version, sha256: Digest::plain_sha256(entry.value()) }
}
