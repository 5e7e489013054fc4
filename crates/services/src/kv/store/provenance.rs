//! Lists the kept versions of a key with their authors and times.

use super::call::Call;
use crate::kv::access::Stamp;
use crate::kv::state::State;
use crate::kv::work::Task;
use crate::kv::{Entry, Floor, KeyHistory, KeyVersion, StoreError, TimedHistory};
use pbft_message::{Blob, codec};

const MAX_PAGE_VERSIONS: usize = 1000;

/// A version of a key, or its deletion.
struct Found {
    revision: u64,
    entry: Option<Entry>,
    stamp: Stamp,
}

impl State {
    /// The versions of a key up to the revision `through`.
    pub(super) fn key_history(&self, call: &Call<'_>, key: &[u8], through: u64) -> Result<TimedHistory, StoreError> {
        self.history_above(self.history.floor_of_key(key), call, key, through)
    }

    /// The same without values, and with the versions that a purge has hidden. A purge thus cannot conceal who changed a key (R39).
    pub(super) fn purged_history(&self, call: &Call<'_>, key: &[u8], through: u64) -> Result<TimedHistory, StoreError> {
        let mut history = self.history_above(self.history.zones().floor_of_key(key), call, key, through)?;
        for entry in history.page.versions.iter_mut().flat_map(|version| &mut version.entry) {
            entry.value = Blob::default();
        }
        Ok(history)
    }

    fn history_above(&self, floor: Floor, call: &Call<'_>, key: &[u8], mut through: u64) -> Result<TimedHistory, StoreError> {
        let mut page = KeyHistory { versions: Vec::new(), more: false, compacted: floor.compacted };
        let mut times = Vec::new();
        let mut remaining = call.remaining;
        while let Some(Found { revision, entry, stamp }) = self.version_at(floor, call, key, through)? {
            let version = KeyVersion { revision, entry, author: stamp.writer.map(|writer| writer.author(self.access.policy())) };
            let time_bytes = if self.rules().has_audit_trail { codec::encoded_size(&stamp.time) } else { 0 };
            let left = remaining.checked_sub(codec::encoded_size(&version).saturating_add(time_bytes));
            let Some(left) = left.filter(|_| page.versions.len() < MAX_PAGE_VERSIONS) else {
                page.more = true;
                break;
            };
            remaining = left;
            through = revision.saturating_sub(1);
            page.versions.push(call.deliver(version)?);
            times.push(stamp.time);
        }
        if page.more && page.versions.is_empty() { Err(StoreError::ResultTooLarge) } else { Ok(TimedHistory { page, times }) }
    }

    /// The last change of a key up to `through`, if that is kept.
    fn version_at(&self, floor: Floor, call: &Call<'_>, key: &[u8], through: u64) -> Result<Option<Found>, StoreError> {
        call.work.pay(Task::Find(key.len()))?;
        // The queue of a zone that was split may still have records below the floor, with gaps after them.
        let readable = through.max(floor.compacted);
        let [last, next] = self.history.records_around(key, readable);
        let Some(entry) = self.entry_at(key, readable).filter(|entry| entry.metadata().mod_revision <= through) else {
            let deletion = last.filter(|last| (floor.oldest_event..=through).contains(&last.at.revision));
            return Ok(deletion.map(|record| Found {
                revision: record.at.revision,
                entry: None,
                stamp: Stamp::decode(record.stamps.deletion()),
            }));
        };
        call.work.pay(entry.loading())?;
        let (entry, stamp) = entry.load_with_stamp();
        let stamp = Stamp::decode(next.map_or(&stamp, |next| next.stamps.previous()));
        Ok(Some(Found { revision: entry.metadata().mod_revision, entry: Some(entry.to_entry()), stamp }))
    }
}
