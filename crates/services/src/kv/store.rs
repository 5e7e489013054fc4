//! [`KeyValueStore`] and its implementation of the [`Service`] trait.

mod access_events;
mod accounts;
mod authorise;
mod call;
mod commands;
mod fetches;
mod import;
mod joint;
mod metering;
mod operations;
mod prefetch;
mod provenance;
mod purge;
mod purged_results;
mod queries;
mod reads;
mod reseal;
mod version_1;
mod watches;

use super::changes::Change;
use super::fetch::Counts;
use super::limits::Limits;
use super::refusal::{Exceeded, Refusal};
use super::snapshot::{self, FrozenStore};
use super::state::{FIRST_REVISION, State};
use super::table::{BucketTable, CowBuckets, MAX_FILL_BYTES, Storage, framed_size};
use super::version::{NEWEST_STORE_VERSION, StoreVersion};
use super::work::{BatchBudget, Work};
use super::{Command, Invocation, KvResult, Login, Operation, Policy, Purge, Query, StoreError};
use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error as StorageError, MemoryChunks, Sizes};
use pbft_invariant::Checked;
use pbft_message::{AccessEvent, Blobs, ClientId, PolicyRefusal, SequenceNumber, ServiceParameters, codec};
use pbft_protocol::service::{
    Clients, ClockReading, Context, FetchProgress, FetchStep, PolicySummary, Readout, RestoreError, ResultFilter, Service,
    Snapshot, Usage,
};
use std::sync::Arc;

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
    counts: Counts,
    /// The work of the last operation, and the total for [`Service::extra_replay_bytes`]. They are not part of the state.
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
        let (limits, storage) = (Limits::new(limits), Storage { sizes, chunks: Arc::new(MemoryChunks) });
        Self {
            limits,
            storage,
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
    /// [`KvResult::Error`], which may have a few more. It is meaningless if there is a [storage failure](Service::storage_failure).
    pub fn apply(&mut self, operation: &Operation, max_result_bytes: usize) -> KvResult {
        self.state.time = None;
        self.try_apply(operation, None, &Work::new(u64::MAX), max_result_bytes).unwrap_or_else(KvResult::Error)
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
            return self.check_hashed_buckets(changes);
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

    fn prefetch(&self, client: ClientId, operations: &Blobs) {
        self.prefetch_values(client, operations, prefetch::MAX_PREFETCH_BYTES);
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        match self.command(operation) {
            Some((_, command)) => command.is_read(),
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
        self.state.upgrade(StoreVersion::nearest(version), &self.storage);
    }

    fn starts_at_genesis_version(&self) -> bool {
        true
    }

    fn set_quota(&mut self, bytes: u64) {
        self.state.quota = bytes;
    }

    fn usage(&self) -> Option<Usage> {
        self.state.rules().has_commands.then(|| self.state.usage())
    }

    fn unmigrated_entries(&self) -> u64 {
        self.state.entries.unmigrated()
    }

    fn uses_clock(&self) -> bool {
        self.state.rules().has_commands
    }

    fn next_deadline(&self) -> Option<u64> {
        self.state.next_deadline()
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        self.state.time = Some(time);
        self.repay_debts(self.proposal().unwrap_or_default().0, time);
        self.state.advance_clock(clock, self.batch_time(time));
        self.state.entries.maintain();
    }

    fn corrects_clock(&self) -> bool {
        self.state.rules().corrects_clock
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        if let ClockReading::Proposal { agreed, .. } = reading {
            self.agreed_time = agreed;
            self.state.entries.migrate();
        }
        self.state.observe_clock(reading);
    }

    fn query(&self, client: Option<ClientId>, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        self.answer(client, question, bookmark)
    }

    fn fetch(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        self.fetch_step(client, question, progress)
    }

    fn extra_replay_bytes(&self) -> u64 {
        self.extra_replay_bytes
    }

    fn is_status_query(&self, question: &[u8]) -> bool {
        matches!(codec::decode(question), Ok(Query::Usage | Query::AgreedTime | Query::UnrestrictedAccounts))
            || question == Command::Policy.encode()
            || matches!(self.command(question), Some((None, command)) if command.reads_only_policy())
    }

    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        self.is_status_query(question) || question == Query::Accounts.encode()
    }

    fn read(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.prefetch_values(client, operations, max_result_bytes);
        self.read_all(client, operations, max_result_bytes)
    }

    fn policy(&self) -> Option<PolicySummary> {
        self.state.rules().has_access_control.then(|| self.state.access.summary())
    }

    fn close_policy(&mut self) {
        self.state.access.set_policy(Policy::closed());
    }

    fn change_policy(&mut self, context: &Context, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal> {
        self.edit_policy(context, edits, clients)
    }

    fn handle_access_event(
        &mut self,
        context: &Context,
        event: AccessEvent,
        clients: &mut dyn Clients,
    ) -> Result<(), PolicyRefusal> {
        if !self.state.rules().has_register {
            return Err(PolicyRefusal::Edits);
        }
        self.apply_access_event(context, event, clients)
    }

    fn may_suspend(&self, signer: ClientId, client: ClientId) -> bool {
        self.state.access.may_suspend(signer, client)
    }

    fn take_purged_results(&mut self) -> Option<ResultFilter> {
        if self.finished_purges.is_empty() {
            return None;
        }
        let purges = std::mem::take(&mut self.finished_purges);
        Some(Box::new(move |result| purges.iter().any(|purge| purge.concerns_result(result))))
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
        self.counts = Counts::default();
        let quota = self.state.quota;
        self.state = snapshot::restore(chunks, self.state.entries.buckets.buckets().count(), &self.storage)?;
        self.state.quota = quota;
        self.state.history.forget_dropped_keys();
        Ok(())
    }

    fn storage_failure(&self) -> Option<StorageError> {
        self.state.entries.map.as_ref()?.failure().or_else(|| self.state.history.failure()).cloned()
    }
}
