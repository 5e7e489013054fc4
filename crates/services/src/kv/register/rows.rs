//! The rows of the register. The metadata of each is the account whose quota it counts against.

use crate::kv::StoreError;
use crate::kv::access::AccountId;
use crate::kv::state::State;
use crate::kv::work::{Task, Work};
use pbft_crypto::Digest;
use pbft_message::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The space of a row beyond its key and value.
const ROW_OVERHEAD: usize = 32;

/// The key of a row. Numbers are big-endian, so that rows are in their order.
#[derive(Clone, Copy)]
pub(super) enum RowKey<'a> {
    /// Holds an entry, without the keys of a joint write.
    Entry(u64),
    /// Holds one changed key of a joint write.
    ChangedKey { number: u64, position: u32 },
    /// Marks an entry as a change of the policy or the configuration.
    ClusterIndex(u64),
    /// Marks an entry as a change of a key, and holds that key's position.
    KeyIndex { key: &'a [u8], number: u64 },
    /// Marks a key that was jointly deleted from an append-only range.
    Deleted(&'a [u8]),
}

impl RowKey<'_> {
    pub fn encode(self) -> Vec<u8> {
        // A digest keeps the index small, and no key's rows can lie among those of another.
        let digest = |key: &[u8]| *Digest::of("pbft register key", &[key]).as_bytes();
        match self {
            Self::Entry(number) => [&[0][..], &number.to_be_bytes()].concat(),
            Self::ChangedKey { number, position } => [&[1][..], &number.to_be_bytes(), &position.to_be_bytes()].concat(),
            Self::ClusterIndex(number) => [&[2][..], &number.to_be_bytes()].concat(),
            Self::KeyIndex { key, number } => [&[3][..], &digest(key), &number.to_be_bytes()].concat(),
            Self::Deleted(key) => [&[4][..], &digest(key)].concat(),
        }
    }
}

/// A row that is about to be written.
pub(super) struct Row {
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Row {
    pub fn new(key: RowKey<'_>, value: &impl Serialize) -> Self {
        Self { key: key.encode(), value: codec::encode(value) }
    }

    pub const fn bytes(&self) -> u64 {
        row_bytes(self.key.len(), self.value.len())
    }

    pub const fn writing(&self) -> Task {
        Task::Register(self.key.len().saturating_add(self.value.len()))
    }
}

/// The bytes that a row with a key and a value of these lengths counts towards the quota.
pub(in crate::kv) const fn row_bytes(key: usize, value: usize) -> u64 {
    key.saturating_add(value).saturating_add(ROW_OVERHEAD) as u64
}

impl State {
    /// Writes the rows of the next entry.
    pub(super) fn append_entry(&mut self, account: AccountId, rows: Vec<Row>) {
        self.register_entries = self.register_entries.saturating_add(1);
        for row in rows {
            self.count_bytes(account, |bytes| *bytes = bytes.saturating_add(row.bytes()));
            if let Some(map) = &mut self.entries.map {
                map.put_register_row(&row.key, account, &row.value);
            }
        }
    }

    /// Whether a joint write in the register has changed any key.
    pub(in crate::kv) fn has_registered_keys(&self) -> bool {
        let start = RowKey::ChangedKey { number: 0, position: 0 }.encode();
        let end = RowKey::ClusterIndex(0).encode();
        let work = Work::new(u64::MAX);
        self.entries.map.as_ref().is_some_and(|map| map.register_rows(&start, Some(&end), &work).next().is_some())
    }

    pub(super) fn has_row(&self, key: RowKey<'_>) -> bool {
        self.entries.map.as_ref().is_some_and(|map| map.register_row(&key.encode()).is_some())
    }

    /// Reads the value of a row, if it exists.
    pub(super) fn row<T: Serialize + DeserializeOwned>(&self, key: RowKey<'_>, work: &Work) -> Result<Option<T>, StoreError> {
        let key = key.encode();
        work.pay(Task::Find(key.len()))?;
        let Some(row) = self.entries.map.as_ref().and_then(|map| map.register_row(&key)) else { return Ok(None) };
        work.pay(Task::Load(row.value_len()))?;
        Ok(codec::decode(&row.value()).ok())
    }

    /// The first entry in an index, between two of that index's keys. Both keys end with an entry's number.
    pub(super) fn first_indexed(&self, start: RowKey<'_>, end: RowKey<'_>, work: &Work) -> Result<Option<u64>, StoreError> {
        let start = start.encode();
        work.pay(Task::Find(start.len()))?;
        let first = self.entries.map.as_ref().and_then(|map| map.register_rows(&start, Some(&end.encode()), work).next());
        work.check()?;
        Ok(first.and_then(|row| row.key().last_chunk().copied()).map(u64::from_be_bytes))
    }
}
