//! Writes imported entries to the store: with their own revisions if it is empty (R30), and otherwise as ordinary puts.

use super::check::CopyCheck;
use super::outcome::{ImportError, Summary};
use crate::limits::ENTRY_OVERHEAD_BYTES;
use crate::proto::KeyValue;
use futures_util::future::try_join_all;
use pbft_kv::{Error, Store, Waves};
use pbft_message::{Blob, codec};
use pbft_services::kv::{
    Action, BATCH_PUTS, Command, Denial, Entry, ImportPage, Interval, KeyRange, Put, Range, ResponseBody, SEALING_OVERHEAD,
    SealedRanges, SecretId, StoreError, Transaction, max_command_value_bytes,
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of a key's bytes that an error shows.
const SHOWN_KEY_BYTES: usize = 60;

/// An upper bound on the size of a request with one entry, apart from its key and value.
const REQUEST_OVERHEAD_BYTES: usize = 256;

/// The store's side of an import.
pub struct Writer<'a> {
    store: Store,
    check: &'a CopyCheck,
    waves: Waves,
    max_request_bytes: usize,
    max_value_bytes: usize,
    max_key_bytes: usize,
    /// The keys that an interrupted import may have written, and that have not been compared with the source yet.
    unchecked: Option<Interval>,
    /// The revisions at which the import has written.
    own_revisions: BTreeSet<u64>,
    pub summary: Summary,
}

impl<'a> Writer<'a> {
    /// Begins or resumes an import that keeps the revisions, if the store allows that.
    pub async fn begin(store: &Store, check: &'a CopyCheck, prefix: &[u8], overwrite: bool) -> Result<Self, ImportError> {
        let status = store.execute(&Command::Status).await?;
        let is_empty = matches!(status.body, ResponseBody::Status { keys: 0, .. });
        let mut summary = Summary { revision: status.revision, ..Summary::default() };
        if !check.meets_guard() {
            // Discarding the history of an emptied store may take all the work of a command, so a page without entries does it.
            let revision = if is_empty && status.revision > 1 { status.revision.saturating_add(1) } else { 0 };
            match store.execute(&Command::Import(ImportPage { revision, ..ImportPage::default() })).await {
                Ok(_) => (summary.keeps_revisions, summary.is_resumed) = (true, !is_empty),
                Err(Error::Store(StoreError::Denied(Denial::Account | Denial::User))) if is_empty && !overwrite => {
                    return Err(ImportError::NotAllowed);
                }
                Err(Error::Store(StoreError::NotEmpty | StoreError::Unsupported | StoreError::Denied(_))) => {}
                Err(error) => return Err(error.into()),
            }
        } else if is_empty && !overwrite {
            return Err(ImportError::GuardedRevisions);
        }
        if !summary.keeps_revisions {
            summary.existing_keys = store.range(Range { count_only: true, ..Range::new(KeyRange::prefix(prefix)) }).await?.count;
            if summary.existing_keys > 0 && !overwrite {
                return Err(ImportError::NotEmpty(summary.existing_keys));
            }
        }
        let genesis = store.client().chain().head().amended().clone();
        Ok(Self {
            // A gateway's snapshot holds sealed values.
            store: store.as_stored(),
            check,
            waves: Waves::new(store.client()),
            max_request_bytes: genesis.parameters.max_request_bytes,
            max_value_bytes: max_command_value_bytes(&genesis.service),
            max_key_bytes: genesis.service.max_key_bytes,
            unchecked: summary.is_resumed.then(|| Interval::prefix(prefix)),
            own_revisions: BTreeSet::new(),
            summary,
        })
    }

    /// Writes the source's next entries, whose leases must exist.
    pub async fn write_page(&mut self, page: Vec<KeyValue>) -> Result<(), ImportError> {
        if let Some(KeyValue { key, .. }) = page.iter().find(|entry| entry.key.len() > self.max_key_bytes) {
            let start = key.iter().take(SHOWN_KEY_BYTES).flat_map(|byte| byte.escape_ascii()).map(char::from).collect();
            return Err(ImportError::KeyTooLong { start, bytes: key.len(), maximum: self.max_key_bytes });
        }
        let sealed = self.store.sealed_ranges().await?;
        page.iter().try_for_each(|entry| self.check_value(entry, &sealed))?;
        let mut entries: Vec<Entry> = page.into_iter().map(convert).collect();
        let (keys, bytes) = (entries.len() as u64, entries.iter().map(size).sum::<usize>() as u64);
        self.check.remove_copied(&mut entries).await?;
        let mut entries: BTreeMap<Vec<u8>, Entry> = entries.into_iter().map(|entry| (entry.key.to_vec(), entry)).collect();
        if let Some((unchecked, (last, _))) = self.unchecked.as_mut().zip(entries.last_key_value()) {
            let end = Blob::from([last, &[0][..]].concat());
            let covered = Interval { start: std::mem::replace(&mut unchecked.start, end.clone()), end: Some(end) };
            self.reconcile(covered, &mut entries).await?;
        }
        let growth = |entry: &Entry| if sealed.around(&entry.key).is_some() { SEALING_OVERHEAD } else { 0 };
        let batches = self.batches(entries.into_values(), |entry| size(entry).saturating_add(growth(entry)));
        let mut waiting = batches.into_iter().map(|entries| self.command_for(entries)).collect();
        while let Some(wave) = self.waves.take(&mut waiting, codec::encoded_size) {
            let responses = try_join_all(wave.iter().map(|command| self.store.execute(command))).await?;
            self.summary.revision = responses.iter().map(|response| response.revision).fold(self.summary.revision, u64::max);
            self.own_revisions.extend(responses.iter().map(|response| response.revision));
        }
        self.summary.keys = self.summary.keys.saturating_add(keys);
        self.summary.bytes = self.summary.bytes.saturating_add(bytes);
        Ok(())
    }

    fn command_for(&self, entries: Vec<Entry>) -> Command {
        if self.summary.keeps_revisions {
            return Command::Import(ImportPage { entries, ..ImportPage::default() });
        }
        Command::Transaction(vec![Transaction { success: entries.into_iter().map(put).collect(), ..Transaction::default() }])
    }

    fn check_value(&self, KeyValue { key, value, .. }: &KeyValue, sealed: &SealedRanges) -> Result<(), ImportError> {
        let in_request = self.max_request_bytes.saturating_sub(REQUEST_OVERHEAD_BYTES).saturating_sub(key.len());
        let will_grow = sealed.around(key).is_some() && SecretId::of_value(value).is_none();
        let maximum = self.max_value_bytes.min(in_request).saturating_sub(if will_grow { SEALING_OVERHEAD } else { 0 });
        if value.len() > maximum {
            return Err(ImportError::ValueTooLarge { key: key.escape_ascii().to_string(), bytes: value.len(), maximum });
        }
        Ok(())
    }

    /// Ends the import, and raises the store's revision to the source's.
    pub async fn finish(mut self) -> Result<Summary, Error> {
        if let Some(rest) = self.unchecked.take() {
            self.reconcile(rest, &mut BTreeMap::new()).await?;
        }
        if self.summary.keeps_revisions {
            let Summary { source_revision, missed_revisions, expired_keys, .. } = self.summary;
            // If the keys are not exactly etcd's latest, even a watcher that has seen everything must read them again.
            let is_inexact = missed_revisions > 0 || expired_keys > 0;
            let revision = source_revision.saturating_add(missed_revisions).saturating_add(is_inexact.into());
            self.send(Command::Import(ImportPage { revision, is_last: true, ..ImportPage::default() })).await?;
        }
        Ok(self.summary)
    }

    /// Prepares the store for a repetition of the import. One that cannot resume would keep the keys that the source has deleted
    /// by then, so this removes the keys that the import has created.
    pub async fn abandon(mut self, prefix: &[u8]) -> Result<(), Error> {
        if self.summary.keeps_revisions {
            return Ok(());
        }
        let mut scan = self.store.scan(Interval::prefix(prefix), 0);
        while let Some(mut page) = scan.next().await? {
            page.retain(|entry| entry.version == 1 && self.own_revisions.contains(&entry.create_revision));
            page.retain(|entry| !self.check.will_be_guarded(&entry.key));
            for batch in self.batches(page, |entry| entry.key.len()) {
                let delete = |entry: Entry| Action::Delete { keys: KeyRange::key(&entry.key), previous: false };
                let success = batch.into_iter().map(delete).collect();
                self.send(Command::Transaction(vec![Transaction { success, ..Transaction::default() }])).await?;
            }
        }
        Ok(())
    }

    /// Drops the `entries` that the store has already, and removes the store's keys in `covered` that the source no longer has.
    async fn reconcile(&mut self, covered: Interval, entries: &mut BTreeMap<Vec<u8>, Entry>) -> Result<(), Error> {
        let mut scan = self.store.scan(covered, 0);
        while let Some(page) = scan.next().await? {
            let mut obsolete = Vec::new();
            for stored in page {
                match entries.get(&*stored.key) {
                    Some(wanted) if self.is_copy_of(&stored, wanted) => {
                        entries.remove(&*stored.key);
                        self.summary.unchanged_keys = self.summary.unchanged_keys.saturating_add(1);
                    }
                    Some(_) => {}
                    None => obsolete.push(stored.key),
                }
            }
            for removed in self.batches(obsolete, |key| key.len()) {
                self.send(Command::Import(ImportPage { removed, ..ImportPage::default() })).await?;
            }
        }
        Ok(())
    }

    /// Whether the store holds an entry of the source, in plain or sealed form.
    fn is_copy_of(&self, stored: &Entry, source: &Entry) -> bool {
        if stored == source {
            return true;
        }
        let mut opened = stored.clone();
        self.store.open_where_possible([&mut opened]);
        opened == *source
    }

    /// Divides items into groups that each fit into a command. The store would ration commands with more work than a batch has room for.
    fn batches<T>(&self, items: impl IntoIterator<Item = T>, size: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
        let (mut batches, mut bytes) = (Vec::<Vec<T>>::new(), 0_usize);
        for item in items {
            let item_bytes = size(&item).saturating_add(ENTRY_OVERHEAD_BYTES);
            bytes = bytes.saturating_add(item_bytes);
            if let Some(batch) = batches.last_mut().filter(|batch| batch.len() < BATCH_PUTS && bytes <= self.max_request_bytes / 2)
            {
                batch.push(item);
            } else {
                batches.push(vec![item]);
                bytes = item_bytes;
            }
        }
        batches
    }

    async fn send(&mut self, command: Command) -> Result<(), Error> {
        self.summary.revision = self.store.execute(&command).await?.revision;
        Ok(())
    }
}

pub fn convert(KeyValue { key, value, create_revision, mod_revision, version, lease }: KeyValue) -> Entry {
    let [create_revision, mod_revision, version, lease] = [create_revision, mod_revision, version, lease].map(i64::cast_unsigned);
    Entry { key: Blob(key), value: Blob(value), create_revision, mod_revision, version, lease }
}

fn size(entry: &Entry) -> usize {
    entry.key.len().saturating_add(entry.value.len())
}

fn put(Entry { key, value, lease, .. }: Entry) -> Action {
    Action::Put(Put { key, value: Some(value), lease: Some(lease), previous: false })
}
