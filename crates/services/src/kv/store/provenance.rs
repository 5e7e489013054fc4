//! Lists the kept versions of a key with their authors.

use super::call::Call;
use crate::kv::access::Writer;
use crate::kv::history::Record;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::work::Task;
use crate::kv::{KeyHistory, KeyVersion, StoreError};
use pbft_message::codec;

const MAX_PAGE_VERSIONS: usize = 1000;

impl State {
    /// The versions of a key up to the revision `through`.
    pub(super) fn key_history(&self, call: &Call<'_>, key: &[u8], through: u64) -> Result<KeyHistory, StoreError> {
        let mut page = KeyHistory { versions: Vec::new(), more: false, compacted: self.history.extent().compacted };
        let (mut remaining, mut through) = (call.remaining, through);
        while let Some(version) = self.version_at(call, key, through)? {
            let left = remaining.checked_sub(codec::encoded_size(&version));
            let Some(left) = left.filter(|_| page.versions.len() < MAX_PAGE_VERSIONS) else {
                return if page.versions.is_empty() {
                    Err(StoreError::ResultTooLarge)
                } else {
                    Ok(KeyHistory { more: true, ..page })
                };
            };
            (remaining, through) = (left, version.revision.saturating_sub(1));
            page.versions.push(call.deliver(version)?);
        }
        Ok(page)
    }

    /// The last change of a key up to `revision`, if that is kept.
    fn version_at(&self, call: &Call<'_>, key: &[u8], revision: u64) -> Result<Option<KeyVersion>, StoreError> {
        call.work.pay(Task::Find(key.len()))?;
        let author = |writer: Option<&Writer>| writer.map(|writer| writer.author(self.access.policy()));
        let [last, next] = self.history.records_around(key, revision);
        let Some(entry) = self.entry_at(key, revision).filter(|entry: &EntryRef<'_>| entry.metadata().mod_revision <= revision)
        else {
            let deletion =
                |record: &Record| KeyVersion { revision: record.revision, entry: None, author: author(record.deleter.as_deref()) };
            return Ok(last.map(deletion));
        };
        call.work.pay(entry.loading())?;
        let (entry, writer) = entry.load_with_writer();
        let writer = next.map_or(writer.as_ref(), |next| next.previous_writer.as_deref());
        Ok(Some(KeyVersion { revision: entry.metadata().mod_revision, entry: Some(entry.to_entry()), author: author(writer) }))
    }
}
