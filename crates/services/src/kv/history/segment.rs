//! A run of consecutive history records, which is one chunk of the state.

use crate::kv::entries::StoredEntry;
use pbft_message::{Blob, codec};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// The memory of a record and its index entry, beyond the key and the replaced entry.
const RECORD_OVERHEAD: u64 = 192;

/// One change of one key. It holds the entry that was replaced; the new one is in the key's next record or in the table, so each
/// version is stored and hashed once.
#[derive(Clone, Debug)]
pub(in crate::kv) struct Record {
    pub revision: u64,
    pub key: Arc<[u8]>,
    pub previous: Option<StoredEntry>,
}

/// The encoding of a [`Record`].
#[derive(Serialize, Deserialize)]
struct Layout {
    revision: u64,
    key: Blob,
    /// An encoded entry, or empty.
    previous: Blob,
}

impl Record {
    /// The bytes charged to the history's budget.
    pub fn size(&self) -> u64 {
        let previous = self.previous.as_ref().map_or(0, |entry| entry.encoding().len());
        (self.key.len().saturating_add(previous) as u64).saturating_add(RECORD_OVERHEAD)
    }
}

/// Consecutive records.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Segment {
    /// The position of the first record in the history. It is not part of the state.
    pub first: u64,
    pub records: VecDeque<Record>,
    /// The sum of the records' sizes.
    pub bytes: u64,
}

impl Segment {
    /// The position after the last record.
    pub fn end(&self) -> u64 {
        self.first.saturating_add(self.records.len() as u64)
    }

    pub fn encode(&self) -> Vec<u8> {
        let layout = |record: &Record| Layout {
            revision: record.revision,
            key: Blob::from(&*record.key),
            previous: record.previous.as_ref().map(StoredEntry::encoding).unwrap_or_default().into(),
        };
        codec::encode(&self.records.iter().map(layout).collect::<Vec<_>>())
    }

    pub fn decode_records(bytes: &[u8]) -> Result<Vec<Record>, String> {
        let record = |Layout { revision, key, previous }| {
            let previous = (!previous.is_empty()).then(|| codec::decode(&previous).map(|entry| StoredEntry::new(&entry)));
            previous.transpose().map(|previous| Record { revision, key: Arc::from(&*key), previous })
        };
        let layouts = codec::decode::<Vec<Layout>>(bytes);
        layouts.and_then(|all| all.into_iter().map(record).collect()).map_err(|error| format!("a history segment has a {error}"))
    }
}
