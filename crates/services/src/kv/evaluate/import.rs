//! Evaluates a page of an import, whose entries keep their revisions and versions (R30).

use super::Evaluation;
use crate::kv::changes::Change;
use crate::kv::entries::StoredEntry;
use crate::kv::table::EntryRef;
use crate::kv::work::Task;
use crate::kv::{ImportPage, KeyRange, StoreError};
use std::sync::Arc;

impl Evaluation<'_> {
    pub fn import(mut self, page: &ImportPage) -> Result<Vec<Change>, StoreError> {
        self.is_transaction = true;
        for entry in &page.entries {
            self.work.pay(Task::Put(entry.key.len()))?;
            let old = self.state.entries.get(&entry.key);
            self.work.pay(Task::Replace(old.as_ref().map_or(0, EntryRef::value_len)))?;
            if entry.lease != 0 {
                self.state.leases.get(entry.lease).ok_or(StoreError::LeaseNotFound)?;
                if old.is_none_or(|old| old.metadata().lease != entry.lease) {
                    self.attach(entry.lease, &entry.key)?;
                }
            }
            self.change(Arc::from(&*entry.key), Some(StoredEntry::new(entry)))?;
        }
        for key in &page.removed {
            self.delete(&KeyRange::key(key), false)?;
        }
        Ok(self.changes)
    }
}
