//! [`ProgramService`], which joins the replicated rounds, this replica's runner, and the adapter for clusters that have not migrated.

mod access;
mod questions;

use crate::entries::{Entries, StoreAt};
use crate::format_1::{self, Adapter};
use crate::rounds::{Executor, FORMAT, Kind, SentCall};
use crate::runner::Runner;
use crate::worker::Launcher;
use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error as StorageError, MemoryChunks, Sizes};
use pbft_crypto::Digest;
use pbft_message::call::as_read_only;
use pbft_message::round::Report;
use pbft_message::{
    Blobs, ClientId, Configuration, DEFAULT_QUOTA_BYTES, Genesis, ProgramObstacle, ReplicaId, Request, SequenceNumber, Timestamp,
};
use pbft_protocol::Now;
use pbft_protocol::service::{
    Capability, CapabilityMut, CapabilityRef, Context, Finished, GenesisSettings, GroupedRequest, Groups, LaterResult, OnDisk,
    Quota, RestoreError, Rounds, RunnerOutput, RunnerSetup, Service, Snapshot, Usage, read_chunk,
};
use pbft_services::kv::{KeyValueStore, Policy};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A service whose rules are in a program, and whose state is an ordered map of text.
///
/// It starts the program only when a replica [starts its runner](Rounds::start), or when a call needs it before the migration.
pub struct ProgramService {
    mode: Mode,
    runner: Option<Runner>,
    launcher: Arc<dyn Launcher>,
    configuration: Arc<Configuration>,
    quota: u64,
    sizes: Sizes,
    chunks: Arc<dyn ChunkStore>,
}

enum Mode {
    Inline(Box<Adapter>),
    Rounds(Box<Executor>),
}

impl ProgramService {
    /// The service of this genesis, with an empty state.
    pub fn new(genesis: &Genesis, launcher: Arc<dyn Launcher>) -> Self {
        Self::with_sizes(genesis, launcher, Sizes::STANDARD)
    }

    /// Like [`new`](Self::new), with other sizes for the chunks. All replicas must use the same.
    pub fn with_sizes(genesis: &Genesis, launcher: Arc<dyn Launcher>, sizes: Sizes) -> Self {
        let mut service = Self {
            mode: Mode::Inline(Box::new(Adapter::new(launcher.clone(), &genesis.service, format_1::State::new(sizes)))),
            runner: None,
            launcher,
            configuration: Arc::new(Configuration::of_genesis(Arc::new(genesis.clone()))),
            quota: DEFAULT_QUOTA_BYTES,
            sizes,
            chunks: Arc::new(MemoryChunks),
        };
        if genesis.allows_rounds() {
            service.mode = Mode::Rounds(service.empty_executor(Policy::of_program(genesis.test_network)));
        }
        service
    }

    /// All keys and values, in order. They must fit in memory, and the service must not be in the middle of its migration.
    pub fn entries(&self) -> Result<Vec<(String, String)>, StorageError> {
        match &self.mode {
            Mode::Inline(adapter) => adapter.state.all(),
            Mode::Rounds(executor) => StoreAt { store: &executor.store, revision: executor.store.revision() }.all(),
        }
    }

    /// The store that holds the whole state. A cluster that has not migrated has none.
    pub fn store_mut(&mut self) -> Option<&mut KeyValueStore> {
        self.executor_mut().filter(|executor| !executor.is_copying()).map(|executor| &mut executor.store)
    }

    /// The version of the service whose form the state has, once the cluster has migrated.
    pub fn state_version(&self) -> Option<u32> {
        self.executor().map(Executor::state_version)
    }

    fn executor(&self) -> Option<&Executor> {
        let Mode::Rounds(executor) = &self.mode else { return None };
        Some(executor)
    }

    fn executor_mut(&mut self) -> Option<&mut Executor> {
        let Mode::Rounds(executor) = &mut self.mode else { return None };
        Some(executor)
    }

    fn empty_executor(&self, policy: Policy) -> Box<Executor> {
        let store = KeyValueStore::for_program(&self.configuration.amended().service, self.sizes, policy);
        let mut executor = Executor::new(store, self.configuration.clone());
        executor.attach_storage(self.chunks.clone());
        executor.set_quota(self.quota);
        Box::new(executor)
    }

    fn empty_old_state(&self) -> format_1::State {
        let mut state = format_1::State::new(self.sizes);
        state.attach_storage(self.chunks.clone());
        state
    }

    /// Before protocol version 4, the service must behave as in release 0.1.5, where it had no policy.
    fn may_have_policy(&self) -> bool {
        self.executor().is_some() || self.configuration.amended().allows_rounds()
    }
}

impl fmt::Debug for ProgramService {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ProgramService").field("name", &self.configuration.amended().service.name).finish_non_exhaustive()
    }
}

impl Service for ProgramService {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        match &mut self.mode {
            Mode::Inline(adapter) => {
                let results = adapter.execute_group(&[GroupedRequest { context: *context, operations: &Blobs::new(&[operation]) }]);
                results.into_iter().flatten().next().unwrap_or_default()
            }
            Mode::Rounds(executor) => executor.run_command(context, operation),
        }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        match &self.mode {
            Mode::Inline(adapter) => adapter.state.snapshot(),
            Mode::Rounds(executor) => executor.snapshot(),
        }
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restore_stored(chunks.into_iter().map(|chunk| Arc::new(Bytes::from(chunk)) as Chunk).collect())
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        match &mut self.mode {
            Mode::Inline(adapter) => adapter.state.changed_chunks(),
            Mode::Rounds(executor) => executor.changed_chunks(),
        }
    }

    /// The version of this replica's program, or 0 until that has started.
    fn max_version(&self) -> u32 {
        self.runner.as_ref().and_then(Runner::hello).map_or(0, |hello| hello.version)
    }

    fn capability(&self, wanted: Capability) -> Option<CapabilityRef<'_>> {
        Some(match (wanted, &self.mode) {
            (Capability::Rounds, _) => CapabilityRef::Rounds(self),
            (Capability::Queries, _) => CapabilityRef::Queries(self),
            (Capability::Quota, _) => CapabilityRef::Quota(self),
            (Capability::OnDisk, _) => CapabilityRef::OnDisk(self),
            (Capability::GenesisSettings, _) => CapabilityRef::GenesisSettings(self),
            (Capability::AccessControl, _) if self.may_have_policy() => CapabilityRef::AccessControl(self),
            (Capability::Groups, Mode::Inline(adapter)) => CapabilityRef::Groups(&**adapter),
            (Capability::Reads, Mode::Inline(adapter)) => CapabilityRef::Reads(&**adapter),
            (Capability::Reads, Mode::Rounds(executor)) => CapabilityRef::Reads(&**executor),
            (Capability::Clock, Mode::Rounds(executor)) => CapabilityRef::Clock(&**executor),
            _ => return None,
        })
    }

    fn capability_mut(&mut self, wanted: Capability) -> Option<CapabilityMut<'_>> {
        Some(match wanted {
            Capability::Rounds => CapabilityMut::Rounds(self),
            Capability::Queries => CapabilityMut::Queries(self),
            Capability::Quota => CapabilityMut::Quota(self),
            Capability::OnDisk => CapabilityMut::OnDisk(self),
            Capability::GenesisSettings => CapabilityMut::GenesisSettings(self),
            Capability::AccessControl if self.may_have_policy() => CapabilityMut::AccessControl(self),
            _ => match (wanted, &mut self.mode) {
                (Capability::Groups, Mode::Inline(adapter)) => CapabilityMut::Groups(&mut **adapter),
                (Capability::Reads, Mode::Inline(adapter)) => CapabilityMut::Reads(&mut **adapter),
                (Capability::Reads, Mode::Rounds(executor)) => CapabilityMut::Reads(&mut **executor),
                (Capability::Clock, Mode::Rounds(executor)) => CapabilityMut::Clock(&mut **executor),
                _ => return None,
            },
        })
    }
}

impl Rounds for ProgramService {
    fn configure(&mut self, configuration: &Arc<Configuration>) {
        self.configuration = configuration.clone();
        match &mut self.mode {
            Mode::Inline(adapter) => adapter.configure(configuration),
            Mode::Rounds(executor) => executor.configure(configuration),
        }
    }

    fn queue(&mut self, request: &Request, digest: Digest) -> bool {
        self.executor_mut().is_some_and(|executor| executor.queue(request, digest))
    }

    fn is_queued(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.executor().is_some_and(|executor| executor.is_queued(client, timestamp))
    }

    fn handle_report(&mut self, replica: ReplicaId, report: Report) {
        if let Some(executor) = self.executor_mut() {
            executor.handle_report(replica, report);
        }
    }

    fn cancel(&mut self, is_selected: &dyn Fn(ClientId) -> bool) {
        if let Some(executor) = self.executor_mut() {
            executor.cancel(is_selected);
        }
    }

    fn end_batch(&mut self, sequence: SequenceNumber, time: u64) -> Vec<Finished> {
        self.executor_mut().map(|executor| executor.end_batch(sequence, time)).unwrap_or_default()
    }

    fn start(&mut self, runner: RunnerSetup) {
        // The incidents of the replay are in the log already.
        if let Some(executor) = self.executor_mut() {
            executor.recent.take_new_incidents();
        }
        self.runner = Some(Runner::start(self.launcher.clone(), &self.configuration.amended().service.name, runner));
    }

    fn poll(&mut self, now: Now, primary: ReplicaId) -> RunnerOutput {
        match (&mut self.runner, &mut self.mode) {
            (Some(runner), Mode::Rounds(executor)) => return runner.poll(executor, now, primary),
            (Some(runner), Mode::Inline(_)) => runner.poll_without_rounds(now),
            (None, _) => {}
        }
        RunnerOutput::default()
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.runner.as_ref()?.poll_timeout()
    }

    fn begin_read(&self, client: ClientId, operations: &Blobs) -> Vec<LaterResult> {
        let Some((runner, executor)) = self.runner.as_ref().zip(self.executor()) else { return Vec::new() };
        let mut reader = runner.reader.borrow_mut();
        let reads = operations.each().map_while(|operation| SentCall::of_kind(Kind::Read, as_read_only(operation)?));
        reads.map(|call| reader.read(executor, client, executor.store.revision(), &call, false)).collect()
    }

    fn obstacle(&self) -> Option<ProgramObstacle> {
        self.runner.as_ref()?.obstacle(self.configuration.service_version())
    }
}

impl Quota for ProgramService {
    fn first_version_with_quota(&self) -> u32 {
        1
    }

    fn set_quota(&mut self, bytes: u64) {
        self.quota = bytes;
        match &mut self.mode {
            Mode::Inline(adapter) => adapter.quota = bytes,
            Mode::Rounds(executor) => executor.set_quota(bytes),
        }
    }

    fn usage(&self) -> Option<Usage> {
        match &self.mode {
            Mode::Inline(adapter) => Some(Usage { bytes: adapter.state.used_bytes(), quota: self.quota, history_bytes: 0 }),
            Mode::Rounds(executor) => executor.usage(),
        }
    }

    fn extra_replay_bytes(&self) -> u64 {
        self.executor().map_or(0, Executor::extra_replay_bytes)
    }
}

impl OnDisk for ProgramService {
    fn attach_storage(&mut self, chunks: Arc<dyn ChunkStore>) {
        self.chunks = chunks.clone();
        match &mut self.mode {
            Mode::Inline(adapter) => adapter.state.attach_storage(chunks),
            Mode::Rounds(executor) => executor.attach_storage(chunks),
        }
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        let header = chunks.first().cloned().map(|header| read_chunk(0, header)).transpose()?;
        let mut old = self.empty_old_state();
        if header.is_some_and(|header| header.starts_with(&FORMAT.to_le_bytes())) {
            if self.executor().is_none() {
                self.mode = Mode::Rounds(self.empty_executor(Policy::of_program(false)));
            }
            return self.executor_mut().map_or(Ok(()), |executor| executor.restore(chunks, old));
        }
        old.restore(&chunks)?;
        match &mut self.mode {
            Mode::Inline(adapter) => adapter.replace_state(old),
            // The successor of a cluster that had not migrated starts in this way.
            Mode::Rounds(_) => {
                let mut adapter = Adapter::new(self.launcher.clone(), &self.configuration.amended().service, old);
                adapter.configure(&self.configuration);
                adapter.quota = self.quota;
                self.mode = Mode::Inline(Box::new(adapter));
            }
        }
        Ok(())
    }

    fn storage_failure(&self) -> Option<StorageError> {
        match &self.mode {
            Mode::Inline(adapter) => adapter.failure(),
            Mode::Rounds(executor) => executor.storage_failure(),
        }
    }

    fn prefetch(&self, client: ClientId, operations: &Blobs) {
        if let Some(executor) = self.executor() {
            executor.store.prefetch(client, operations);
        }
    }
}

impl GenesisSettings for ProgramService {}
