//! [`KeyValueStore`] and its implementation of the [`Service`] trait.

use super::bucket::{Bucket, framed_size};
use super::cow_buckets::CowBuckets;
use super::draft::{Changes, Draft};
use super::entries::{Entries, StoredEntry};
use super::limits::Limits;
use super::snapshot::{FrozenStore, Header, chunk_of};
use super::table::Table;
use super::{KvError, KvResult, Operation};
use pbft_message::{ClientId, SequenceNumber, ServiceParameters, codec};
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The revision of a new store, as in etcd. In comparisons, 0 means "absent".
pub(super) const FIRST_REVISION: u64 = 1;

/// The replicated key-value store.
///
/// The state is split into the number of buckets set in the genesis. Snapshots share the buckets (copy on write), so the cost of
/// a checkpoint is proportional to the buckets that changed.
#[derive(Debug)]
pub struct KeyValueStore {
    limits: Limits,
    revision: u64,
    entries: Table,
    /// The chunks modified since the last call of `changed_chunks`.
    changed: BTreeSet<u32>,
    /// The client and batch of the last operation. It is not part of the state, because snapshots are taken between batches.
    running: Option<(ClientId, SequenceNumber)>,
    /// The result bytes computed for refused operations since `running` last changed (R19).
    wasted: usize,
}

impl KeyValueStore {
    /// An empty store, at revision 1. All its chunks count as changed.
    pub fn new(limits: &ServiceParameters) -> Self {
        Self {
            limits: Limits::new(limits),
            revision: FIRST_REVISION,
            entries: Table::new(CowBuckets::empty(limits.buckets)),
            changed: (0..=limits.buckets).collect(),
            running: None,
            wasted: 0,
        }
    }

    /// The current revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Raises the revision without changing any entry. A successor cluster does this once, before it starts, so that it never
    /// issues the revision of a lost write again.
    pub fn skip_revisions(&mut self, margin: u64) {
        self.revision = self.revision.saturating_add(margin);
        self.changed.insert(0);
    }

    /// Runs one operation. Its encoded result has at most `max_result_bytes` bytes, except for
    /// [`KvResult::Error`], which may have a few more.
    pub fn apply(&mut self, operation: &Operation, max_result_bytes: usize) -> KvResult {
        self.try_apply(operation, max_result_bytes).unwrap_or_else(KvResult::Error)
    }

    fn try_apply(&mut self, operation: &Operation, max_result_bytes: usize) -> Result<KvResult, KvError> {
        self.limits.check(operation)?;
        let mut draft = Draft::new(&self.entries, &self.limits, self.revision, max_result_bytes);
        let result = draft.run(operation);
        let wasted = self.wasted;
        self.wasted = wasted.saturating_add(draft.used());
        let (changes, revision) = draft.finish();
        let result = result?;
        self.check_bucket_limit(&changes.put)?;
        self.apply_changes(&changes, revision);
        // The operation succeeded, so its work was not wasted.
        self.wasted = wasted;
        Ok(result)
    }

    /// Refuses puts that could take a bucket over its size limit. Each affected bucket is charged the growth of all the puts.
    fn check_bucket_limit(&self, put: &Entries) -> Result<(), KvError> {
        let growth = |entry: &StoredEntry| framed_size(entry).saturating_sub(self.entries.get(entry.key()).map_or(0, framed_size));
        let bytes = put.iter().map(growth).fold(0, u64::saturating_add);
        let mut buckets = put.iter().filter_map(|entry| self.entries.bucket(entry.key()));
        let fits = bytes == 0 || buckets.all(|bucket| bucket.bytes().saturating_add(bytes) <= self.limits.bucket_bytes);
        if fits { Ok(()) } else { Err(self.limits.bucket_too_large()) }
    }

    fn apply_changes(&mut self, changes: &Changes, revision: u64) {
        if changes.is_empty() {
            return;
        }
        self.revision = revision;
        self.changed.insert(0);
        for entry in changes.deleted.iter() {
            self.changed.insert(chunk_of(self.entries.remove(entry.key())));
        }
        for entry in changes.put.iter() {
            self.changed.insert(chunk_of(self.entries.put(entry)));
        }
    }

    fn header(&self) -> Header {
        Header { revision: self.revision, keys: self.entries.len() as u64 }
    }
}

/// The result size limit, in bytes, for a client that has used up its waste budget.
const SMALL_RESULT_BYTES: usize = 256;

impl Service for KeyValueStore {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        let running = Some((context.client, context.sequence));
        if self.running != running {
            (self.running, self.wasted) = (running, 0);
        }
        // Without this limit, each of a request's many operations could cost the work of a full result and then be refused.
        // Operations with small results, such as writes, still succeed.
        let result_limit = if self.limits.is_within_waste_budget(self.wasted) {
            context.max_result_bytes
        } else {
            context.max_result_bytes.min(SMALL_RESULT_BYTES)
        };
        let result = match Operation::decode(operation) {
            Ok(operation) => self.apply(&operation, result_limit),
            Err(_) => KvResult::Error(KvError::Malformed),
        };
        let bytes = result.encode();
        // Only an error can exceed the remaining limit. An empty result also means that the operation had no effect.
        if bytes.len() > context.max_result_bytes { Vec::new() } else { bytes }
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        Operation::decode(operation).is_ok_and(|operation| operation.is_read())
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(FrozenStore { header: self.header(), buckets: self.entries.buckets().clone() })
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.changed).into_iter().collect()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        let (header, buckets) = decode_chunks(chunks, self.entries.buckets().count())?;
        let entries = Table::new(buckets);
        if entries.len() as u64 != header.keys {
            let reason = format!("the header counts {} keys, but the buckets hold {}", header.keys, entries.len());
            return Err(RestoreError { chunk: 0, reason });
        }
        self.revision = header.revision;
        self.entries = entries;
        self.changed.clear();
        Ok(())
    }
}

/// Decodes a snapshot. Each chunk is dropped once decoded, so that the whole state is never in memory twice.
fn decode_chunks(chunks: Vec<Vec<u8>>, count: u32) -> Result<(Header, CowBuckets), RestoreError> {
    let refuse = |chunk: u32, reason: String| RestoreError { chunk, reason };
    if chunks.len() != (count as usize).saturating_add(1) {
        return Err(refuse(0, format!("there are {} chunks; this store has a header and {count} buckets", chunks.len())));
    }
    let mut chunks = chunks.into_iter();
    let header = chunks.next().ok_or_else(|| refuse(0, "it is missing".to_owned()))?;
    let header: Header = codec::decode(&header).map_err(|error| refuse(0, format!("the header has a {error}")))?;
    if header.revision < FIRST_REVISION {
        return Err(refuse(0, format!("the revision is below {FIRST_REVISION}")));
    }
    let buckets = (0..count).zip(chunks).map(|(number, bytes)| {
        let bucket = Bucket::decode(&bytes, (number, count), header.revision);
        bucket.map(Arc::new).map_err(|reason| refuse(chunk_of(number), reason))
    });
    Ok((header, CowBuckets::of(&buckets.collect::<Result<Vec<_>, _>>()?)))
}
