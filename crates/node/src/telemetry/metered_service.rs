//! A service wrapper that separates the CPU time of hashing from that of execution.

use crate::telemetry::cpu::thread_cpu;
use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_message::{Blobs, ClientId, PolicyRefusal};
use pbft_protocol::service::{
    ClockReading, Context, FetchProgress, FetchStep, PolicySummary, Readout, RestoreError, Service, Snapshot, UpdateClients, Usage,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Records when hashing starts. The executor asks for the service's state only after executing, and only to hash it.
pub struct Metered<S> {
    service: S,
    started: HashingStart,
}

/// The executor thread's CPU time in nanoseconds when hashing started, or 0 if it has not.
#[derive(Clone, Debug, Default)]
pub struct HashingStart(Arc<AtomicU64>);

impl HashingStart {
    /// Returns and clears the start time.
    pub fn take(&self) -> Option<Duration> {
        Some(self.0.swap(0, Ordering::Relaxed)).filter(|nanos| *nanos > 0).map(Duration::from_nanos)
    }

    fn mark(&self) {
        if self.0.load(Ordering::Relaxed) == 0 {
            self.0.store(u64::try_from(thread_cpu().as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
        }
    }
}

impl<S> Metered<S> {
    pub fn new(service: S) -> (Self, HashingStart) {
        let started = HashingStart::default();
        (Self { service, started: started.clone() }, started)
    }
}

impl<S: Service> Service for Metered<S> {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        self.service.execute(context, operation)
    }

    fn prefetch(&self, client: ClientId, operations: &Blobs) {
        self.service.prefetch(client, operations);
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        self.service.is_read(operation)
    }

    fn max_version(&self) -> u32 {
        self.service.max_version()
    }

    fn set_version(&mut self, version: u32) {
        self.service.set_version(version);
    }

    fn starts_at_genesis_version(&self) -> bool {
        self.service.starts_at_genesis_version()
    }

    fn set_quota(&mut self, bytes: u64) {
        self.service.set_quota(bytes);
    }

    fn usage(&self) -> Option<Usage> {
        self.service.usage()
    }

    fn unmigrated_entries(&self) -> u64 {
        self.service.unmigrated_entries()
    }

    fn uses_clock(&self) -> bool {
        self.service.uses_clock()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.service.next_deadline()
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        self.service.advance_clock(clock, time);
    }

    fn corrects_clock(&self) -> bool {
        self.service.corrects_clock()
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        self.service.observe_clock(reading);
    }

    fn is_status_query(&self, question: &[u8]) -> bool {
        self.service.is_status_query(question)
    }

    fn read(&self, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.service.read(operations, max_result_bytes)
    }

    fn query(&self, question: &[u8]) -> Option<Vec<u8>> {
        self.service.query(question)
    }

    fn fetch(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        self.service.fetch(client, question, progress)
    }

    fn extra_replay_bytes(&self) -> u64 {
        self.service.extra_replay_bytes()
    }

    fn resume_query(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        self.service.resume_query(client, question, bookmark)
    }

    fn query_as(&self, client: ClientId, question: &[u8]) -> Option<Vec<u8>> {
        self.service.query_as(client, question)
    }

    fn read_as(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.service.read_as(client, operations, max_result_bytes)
    }

    fn policy(&self) -> Option<PolicySummary> {
        self.service.policy()
    }

    fn close_policy(&mut self) {
        self.service.close_policy();
    }

    fn change_policy(&mut self, context: &Context, edits: &[u8], update: UpdateClients<'_>) -> Result<(), PolicyRefusal> {
        self.service.change_policy(context, edits, update)
    }

    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        self.service.is_open_to_operators(question)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.started.mark();
        self.service.snapshot()
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.started.mark();
        self.service.changed_chunks()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.service.restore(chunks)
    }

    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) -> bool {
        self.service.attach_storage(store)
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.service.restore_stored(chunks)
    }

    fn storage_failure(&self) -> Option<StorageError> {
        self.service.storage_failure()
    }
}
