//! Writes imported keys in transactions, after creating their leases.

use super::outcome::{ImportError, Summary};
use super::source::Source;
use crate::limits::{ENTRY_OVERHEAD_BYTES, MAX_TXN_OPERATIONS};
use crate::proto::KeyValue;
use pbft_kv::{Error, Store};
use pbft_message::Blob;
use pbft_services::kv::{Action, Command, Put, StoreError, Transaction};
use std::collections::{BTreeSet, HashMap};

/// The number of a key's bytes that an error shows.
const SHOWN_KEY_BYTES: usize = 60;

/// The store's side of an import.
pub struct Writer<'a> {
    store: &'a Store,
    /// The size at which a transaction is sent.
    batch_bytes: usize,
    max_key_bytes: usize,
    /// For each lease seen so far, whether it exists in the store.
    leases: HashMap<i64, bool>,
    pub summary: Summary,
}

impl<'a> Writer<'a> {
    pub fn new(store: &'a Store, summary: Summary) -> Self {
        let genesis = store.client().chain().head().amended().clone();
        let (batch_bytes, max_key_bytes) = (genesis.parameters.max_request_bytes / 2, genesis.service.max_key_bytes);
        Self { store, batch_bytes, max_key_bytes, leases: HashMap::new(), summary }
    }

    pub async fn write_page(&mut self, page: Vec<KeyValue>, source: &mut Source) -> Result<(), ImportError> {
        let (mut batch, mut bytes) = (Vec::new(), 0_usize);
        for entry in page {
            if entry.key.len() > self.max_key_bytes {
                let start = entry.key.iter().take(SHOWN_KEY_BYTES).flat_map(|byte| byte.escape_ascii()).map(char::from).collect();
                return Err(ImportError::KeyTooLong { start, bytes: entry.key.len(), maximum: self.max_key_bytes });
            }
            let entry_bytes = size(&entry).saturating_add(ENTRY_OVERHEAD_BYTES);
            if batch.len() >= MAX_TXN_OPERATIONS || bytes.saturating_add(entry_bytes) > self.batch_bytes {
                self.write_batch(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            if entry.lease != 0 && !self.leases.contains_key(&entry.lease) {
                self.create_lease(entry.lease, source.remaining_ttl(entry.lease).await?).await?;
            }
            bytes = bytes.saturating_add(entry_bytes);
            batch.push(entry);
        }
        Ok(self.write_batch(batch).await?)
    }

    /// Creates a lease under its etcd id, so that its holder can go on renewing it.
    async fn create_lease(&mut self, id: i64, ttl: Option<u64>) -> Result<(), Error> {
        if let Some(ttl) = ttl {
            // etcd rounds the remaining time down, and the lease must not end early.
            match self.store.grant(id.cast_unsigned(), ttl.saturating_add(1)).await {
                Ok(_) => self.summary.leases = self.summary.leases.saturating_add(1),
                // An earlier import has created it.
                Err(Error::Store(StoreError::LeaseExists)) => {}
                Err(error) => return Err(error),
            }
        }
        self.leases.insert(id, ttl.is_some());
        Ok(())
    }

    async fn write_batch(&mut self, mut batch: Vec<KeyValue>) -> Result<(), Error> {
        loop {
            let expired = batch.extract_if(.., |entry| self.leases.get(&entry.lease) == Some(&false)).count();
            self.summary.expired_keys = self.summary.expired_keys.saturating_add(expired as u64);
            if batch.is_empty() {
                return Ok(());
            }
            let transaction = Transaction { success: batch.iter().map(put).collect(), ..Transaction::default() };
            match self.store.execute(&Command::Transaction(vec![transaction])).await {
                Ok(response) => {
                    self.summary.revision = response.revision;
                    self.summary.keys = self.summary.keys.saturating_add(batch.len() as u64);
                    self.summary.bytes = self.summary.bytes.saturating_add(batch.iter().map(size).sum::<usize>() as u64);
                    return Ok(());
                }
                Err(Error::Store(StoreError::LeaseNotFound)) => self.find_expired_leases(&batch).await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Marks the batch's leases that have expired since they were created.
    async fn find_expired_leases(&mut self, batch: &[KeyValue]) -> Result<(), Error> {
        for id in batch.iter().map(|entry| entry.lease).filter(|id| *id != 0).collect::<BTreeSet<_>>() {
            match self.store.time_to_live(id.cast_unsigned(), false).await {
                Err(Error::Store(StoreError::LeaseNotFound)) => drop(self.leases.insert(id, false)),
                result => drop(result?),
            }
        }
        Ok(())
    }
}

fn size(entry: &KeyValue) -> usize {
    entry.key.len().saturating_add(entry.value.len())
}

fn put(entry: &KeyValue) -> Action {
    let (key, value) = (Blob(entry.key.clone()), Some(Blob(entry.value.clone())));
    Action::Put(Put { key, value, lease: Some(entry.lease.cast_unsigned()), previous: false })
}
