//! [`KeyValueStore`] and its implementation of the [`Service`] trait.

mod access_events;
mod accounts;
mod authorise;
mod call;
mod capabilities;
mod commands;
mod fetches;
mod import;
mod joint;
mod metering;
mod operations;
mod prefetch;
mod program;
mod provenance;
mod purge;
mod purged_results;
mod queries;
mod reads;
mod reports;
mod reseal;
mod watches;

use super::changes::Change;
use super::fetch::Counts;
use super::formats::store_1::bucket_limit::check_hashed_buckets;
use super::formats::store_2::batch_budget::BatchBudget;
use super::limits::Limits;
use super::refusal::{Exceeded, Refusal};
use super::snapshot::{self, FrozenStore};
use super::state::{FIRST_REVISION, State};
use super::table::{BucketTable, CowBuckets, MAX_FILL_BYTES, Storage, framed_size};
use super::version::{NEWEST_STORE_VERSION, StoreVersion};
use super::work::Work;
use super::{ActionResult, Command, Invocation, KvResult, Login, Operation, Purge, RangeEnd, RangeResult, StoreError};
use pbft_chunkmap::{Bytes, Chunk, MemoryChunks, Sizes};
use pbft_invariant::Checked;
use pbft_message::{ClientId, SequenceNumber, ServiceParameters, codec};
use pbft_protocol::capabilities;
use pbft_protocol::service::{Context, OnDisk, RestoreError, Service, Snapshot};
use std::sync::Arc;

/// The replicated key-value store.
///
/// Snapshots share the state's chunks, so the cost of a checkpoint is proportional to the chunks that changed. From version 3 on,
/// the entries are on disk if the store is [given a place there](OnDisk::attach_storage).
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
    /// The agreed time of the last batch since the start, for `Query::AgreedTime`. It is not part of the state.
    agreed_time: u64,
    counts: Counts,
    /// The work of the last operation, and the total for `Quota::extra_replay_bytes`. They are not part of the state.
    last_work: u64,
    extra_replay_bytes: u64,
    /// The purges that the running request has finished. The executor takes them after each request, so they are not part of the state.
    finished_purges: Vec<Purge>,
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
        Self {
            limits: Limits::new(limits),
            storage: Storage { sizes, chunks: Arc::new(MemoryChunks), is_programs: false },
            state,
            running: None,
            wasted: 0,
            batch_budget: BatchBudget::default(),
            agreed_time: 0,
            counts: Counts::default(),
            last_work: 0,
            extra_replay_bytes: 0,
            finished_purges: Vec::new(),
        }
    }

    /// The current revision.
    pub fn revision(&self) -> u64 {
        self.state.revision
    }

    /// Raises the revision and discards the history, without changing any entry. A successor cluster does this once, before it
    /// starts, so that it never issues the revision of a lost write again.
    pub fn skip_revisions(&mut self, margin: u64) {
        self.state.skip_to(self.state.revision.saturating_add(margin));
    }

    /// Runs one operation, without checking any right. Its encoded result has at most `max_result_bytes` bytes, except for
    /// [`KvResult::Error`], which may have a few more. It is meaningless if there is a [storage failure](OnDisk::storage_failure).
    pub fn apply(&mut self, operation: &Operation, max_result_bytes: usize) -> KvResult {
        self.state.time = None;
        self.try_apply(operation, None, &Work::new(u64::MAX), max_result_bytes).unwrap_or_else(KvResult::Error)
    }

    /// Reads as many entries from `start` on as one result may hold, without checking any right. Returns `None` if the first does not
    /// fit, or the storage has failed.
    #[doc(hidden)]
    pub fn page(&mut self, start: &[u8]) -> Option<RangeResult> {
        // Every version of the store runs an operation.
        let result = self.apply(&Operation::range(start, RangeEnd::Last, 0), self.limits.result_bytes);
        let KvResult::Step(step) = result else { return None };
        let ActionResult::Range(page) = step.into() else { return None };
        self.storage_failure().is_none().then_some(page)
    }

    /// Whether a copy of the keys and values would lose a joint write of the register, or the authors in an append-only range.
    /// Earlier versions promise no such record.
    #[doc(hidden)]
    pub fn has_permanent_records(&self) -> bool {
        let has_trail = self.state.rules().has_register && !self.state.access.policy().append_only.intervals().is_empty();
        has_trail || self.state.has_registered_keys()
    }

    /// Checks the store's own bookkeeping, for tests and the simulator. It reads every key.
    #[doc(hidden)]
    pub fn check_invariants(&self) -> Checked {
        self.state.check_invariants()
    }

    /// Refuses puts that could exceed the limit on buckets.
    fn check_buckets(&self, changes: &[Change]) -> Result<(), Exceeded> {
        if !self.state.rules().has_commands {
            return check_hashed_buckets(&self.state.entries.buckets, changes);
        }
        let added = changes.iter().filter_map(|change| change.entry.as_ref()).map(framed_size).sum();
        let fits = added == 0 || self.state.rules().is_on_disk || self.state.entries.buckets.average_bytes(added) < MAX_FILL_BYTES;
        if fits { Ok(()) } else { Err(Refusal::AverageBucketSize.above(MAX_FILL_BYTES)) }
    }

    /// Decodes a command, if the store's version has it.
    fn command(&self, bytes: &[u8]) -> Option<(Option<Login>, Command)> {
        let Invocation { login, command } = self.state.rules().has_commands.then(|| Invocation::decode(bytes))??;
        let is_known = command.first_version() <= self.state.version && (login.is_none() || self.state.rules().has_access_control);
        is_known.then_some((login, command))
    }
}

impl Service for KeyValueStore {
    capabilities!(Reads, Queries, Clock, AccessControl, Quota, OnDisk, GenesisSettings);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        self.state.time = Some(context.time);
        let running = Some((context.client, context.sequence));
        if self.running != running {
            (self.running, self.wasted) = (running, 0);
        }
        let bytes = match self.command(operation) {
            Some((login, command)) => {
                codec::encode(&self.run_command(context, login.as_ref(), &command).map_err(StoreError::into_sent))
            }
            None => self.run_operation(context, operation).encode(),
        };
        self.count_replay(operation);
        // Only an error can exceed the remaining limit. An empty result also means that the operation had no effect.
        if bytes.len() > context.max_result_bytes { Vec::new() } else { bytes }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(FrozenStore::of(&self.state))
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restore_stored(chunks.into_iter().map(|chunk| Arc::new(Bytes::from(chunk)) as Chunk).collect())
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        snapshot::take_changed_chunks(&mut self.state)
    }

    fn max_version(&self) -> u32 {
        NEWEST_STORE_VERSION
    }

    /// Each version keeps the entries and revisions. The history starts at the switch from version 1.
    fn set_version(&mut self, version: u32) {
        self.state.upgrade(StoreVersion::nearest(version), &self.storage);
    }
}
