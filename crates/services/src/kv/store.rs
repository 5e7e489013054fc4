//! [`KeyValueStore`] and its implementation of the [`Service`] trait.

mod commands;
mod legacy;
mod metering;
mod reads;

use super::changes::Change;
use super::draft::Draft;
use super::limits::Limits;
use super::snapshot::{self, FrozenStore};
use super::state::{FIRST_REVISION, State, Version3};
use super::table::{BucketTable, CowBuckets, MAX_FILL_BYTES, MapTable, Storage, framed_size};
use super::work::{BatchBudget, Work};
use super::{Command, KvError, KvResult, Operation, Query};
use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error as StorageError, MemoryChunks, Sizes};
use pbft_message::{Blobs, ClientId, SequenceNumber, ServiceParameters, codec};
use pbft_protocol::service::{ClockReading, Context, Readout, RestoreError, Service, Snapshot, Usage};
use std::sync::Arc;

/// The store's newest version, which new clusters get.
pub const NEWEST_STORE_VERSION: u32 = 3;

/// The replicated key-value store.
///
/// Snapshots share the state's chunks, so the cost of a checkpoint is proportional to the chunks that changed. From version 3 on,
/// the entries are on disk if the store is [given a place there](Service::attach_storage).
#[derive(Debug)]
pub struct KeyValueStore {
    limits: Limits,
    storage: Storage,
    state: State,
    /// The client and batch of the last operation. It is not part of the state, because snapshots are taken between batches.
    running: Option<(ClientId, SequenceNumber)>,
    /// The result bytes computed for refused operations since `running` last changed (R19).
    wasted: usize,
    /// The limit on work in version 2.
    batch_budget: BatchBudget,
    /// The agreed time of the last batch since the start, for [`Query::AgreedTime`]. It is not part of the state.
    agreed_time: u64,
}

impl KeyValueStore {
    /// An empty store of version 1, at revision 1. All its chunks count as changed.
    pub fn new(limits: &ServiceParameters) -> Self {
        Self::with_sizes(limits, Sizes::STANDARD)
    }

    /// Like [`new`](Self::new), with other sizes for the chunks of version 3. All replicas must use the same.
    pub fn with_sizes(limits: &ServiceParameters, sizes: Sizes) -> Self {
        let mut state = State::new(FIRST_REVISION, BucketTable::new(CowBuckets::empty(limits.buckets)));
        state.entries.buckets.changed.extend(0..limits.buckets);
        state.is_revised = true;
        let (limits, storage) = (Limits::new(limits), Storage { sizes, chunks: Arc::new(MemoryChunks) });
        Self { limits, storage, state, running: None, wasted: 0, batch_budget: BatchBudget::default(), agreed_time: 0 }
    }

    /// The current revision.
    pub fn revision(&self) -> u64 {
        self.state.revision
    }

    /// Raises the revision and discards the history, without changing any entry. A successor cluster does this once, before it
    /// starts, so that it never issues the revision of a lost write again.
    pub fn skip_revisions(&mut self, margin: u64) {
        self.state.revision = self.state.revision.saturating_add(margin);
        self.state.history.discard_through(self.state.revision);
        self.state.is_revised = true;
    }

    /// Runs one operation. Its encoded result has at most `max_result_bytes` bytes, except for
    /// [`KvResult::Error`], which may have a few more. It is meaningless if there is a [storage failure](Service::storage_failure).
    pub fn apply(&mut self, operation: &Operation, max_result_bytes: usize) -> KvResult {
        self.try_apply(operation, None, &Work::new(u64::MAX), max_result_bytes).unwrap_or_else(KvResult::Error)
    }

    fn try_apply(
        &mut self,
        operation: &Operation,
        writer: Option<ClientId>,
        work: &Work,
        max_result_bytes: usize,
    ) -> Result<KvResult, KvError> {
        self.limits.check(operation)?;
        let mut draft = Draft::new(&self.state.entries, &self.limits, work, self.state.revision, max_result_bytes);
        let result = draft.run(operation);
        let wasted = self.wasted;
        self.wasted = wasted.saturating_add(draft.used());
        let changes = draft.finish();
        let result = result?;
        if self.state.check_quota(self.state.growth(&changes)).is_err() {
            let limit = "the store is full; delete keys, or have the operators run `pbft change quota`. The store's size in bytes"
                .to_owned();
            return Err(KvError::TooLarge { limit, maximum: self.state.quota });
        }
        if let Some((limit, maximum)) = self.exceeded_bucket_limit(&changes) {
            return Err(KvError::TooLarge { limit: limit.to_owned(), maximum });
        }
        self.state.commit(changes, writer);
        // The operation succeeded, so its work was not wasted.
        self.wasted = wasted;
        Ok(result)
    }

    /// The description and value of the limit on buckets, if the puts could exceed it.
    fn exceeded_bucket_limit(&self, changes: &[Change]) -> Option<(&'static str, u64)> {
        if !self.state.has_commands() {
            return self.exceeded_hashed_bucket_limit(changes);
        }
        let added = changes.iter().filter_map(|change| change.entry.as_ref()).map(framed_size).sum();
        let fits =
            added == 0 || self.state.entries.map.is_some() || self.state.entries.buckets.average_bytes(added) < MAX_FILL_BYTES;
        (!fits).then_some(("the average size in bytes of a bucket", MAX_FILL_BYTES))
    }

    /// Decodes a command, if the store's version has commands.
    fn command(&self, bytes: &[u8]) -> Option<Command> {
        self.state.has_commands().then(|| Command::decode(bytes)).flatten()
    }

    fn run_operation(&mut self, context: &Context, operation: &[u8]) -> KvResult {
        // Without this limit, each of a request's many operations could cost the work of a full result and then be refused.
        // Operations with small results, such as writes, still succeed.
        let result_limit = if self.limits.is_within_waste_budget(self.wasted) {
            context.max_result_bytes
        } else {
            context.max_result_bytes.min(SMALL_RESULT_BYTES)
        };
        let Ok(operation) = Operation::decode(operation) else { return KvResult::Error(KvError::Malformed) };
        // Earlier versions do not meter operations.
        if self.state.version_3.is_none() {
            return self.apply(&operation, result_limit);
        }
        let work = self.admit(context);
        let result = self.try_apply(&operation, Some(context.client), &work, result_limit);
        self.charge(context.client, &work);
        result.unwrap_or_else(KvResult::Error)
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
        let bytes = match self.command(operation) {
            Some(command) => codec::encode(&self.run_command(context, &command)),
            None => self.run_operation(context, operation).encode(),
        };
        // Only an error can exceed the remaining limit. An empty result also means that the operation had no effect.
        if bytes.len() > context.max_result_bytes { Vec::new() } else { bytes }
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        match self.command(operation) {
            Some(command) => command.is_read(),
            None => Operation::decode(operation).is_ok_and(|operation| operation.is_read()),
        }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(FrozenStore::of(&self.state))
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        snapshot::take_changed_chunks(&mut self.state)
    }

    fn max_version(&self) -> u32 {
        NEWEST_STORE_VERSION
    }

    /// Each version keeps the entries and revisions. The history starts at the switch from version 1.
    fn set_version(&mut self, version: u32) {
        if version >= 3 {
            self.state.version_3.get_or_insert_with(Version3::default);
            self.state.entries.map.get_or_insert_with(|| MapTable::new(&self.storage));
        }
        if version < 2 || self.state.has_commands() {
            return;
        }
        self.state.entries.buckets.stop_hashing_keys();
        if self.state.revision > FIRST_REVISION {
            self.state.history.discard_through(self.state.revision);
        }
    }

    fn starts_at_genesis_version(&self) -> bool {
        true
    }

    fn set_quota(&mut self, bytes: u64) {
        self.state.quota = bytes;
    }

    fn usage(&self) -> Option<Usage> {
        self.state.has_commands().then(|| self.state.usage())
    }

    fn unmigrated_entries(&self) -> u64 {
        self.state.entries.unmigrated()
    }

    fn uses_clock(&self) -> bool {
        self.state.has_commands()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.state.next_deadline()
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        self.repay_debts(self.proposal().unwrap_or_default().0, time);
        self.state.advance_clock(clock, self.batch_time(time));
        self.state.entries.maintain();
    }

    fn corrects_clock(&self) -> bool {
        self.state.version_3.is_some()
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        if let ClockReading::Proposal { agreed, .. } = reading {
            self.agreed_time = agreed;
            self.state.entries.migrate();
        }
        self.state.observe_clock(reading);
    }

    fn query(&self, question: &[u8]) -> Option<Vec<u8>> {
        match codec::decode(question) {
            Ok(Query::Events(cursor)) if self.state.has_commands() => self.state.events(cursor).map(|page| codec::encode(&page)),
            Ok(Query::Usage) => Some(codec::encode(&self.usage())),
            Ok(Query::AgreedTime) => Some(codec::encode(&self.agreed_time)),
            _ => Some(Vec::new()),
        }
    }

    fn is_status_query(&self, question: &[u8]) -> bool {
        matches!(codec::decode(question), Ok(Query::Usage | Query::AgreedTime))
    }

    fn read(&self, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.read_all(operations, max_result_bytes)
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restore_stored(chunks.into_iter().map(|chunk| Arc::new(Bytes::from(chunk)) as Chunk).collect())
    }

    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) -> bool {
        self.state.entries.map.iter_mut().for_each(|map| map.set_store(store.clone()));
        self.storage.chunks = store;
        true
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        let quota = self.state.quota;
        self.state = snapshot::restore(chunks, self.state.entries.buckets.buckets().count(), &self.storage)?;
        self.state.quota = quota;
        Ok(())
    }

    fn storage_failure(&self) -> Option<StorageError> {
        self.state.entries.map.as_ref()?.failure().or_else(|| self.state.history.failure()).cloned()
    }
}
