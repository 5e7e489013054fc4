//! A service wrapper that separates the CPU time of hashing from that of execution.

use crate::telemetry::cpu::thread_cpu;
use pbft_protocol::capabilities;
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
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

#[deny(clippy::missing_trait_methods)]
impl<S: Service> Service for Metered<S> {
    capabilities!(..service);

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.started.mark();
        self.service.snapshot()
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.started.mark();
        self.service.changed_chunks()
    }

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        self.service.execute(context, operation)
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.service.restore(chunks)
    }

    fn max_version(&self) -> u32 {
        self.service.max_version()
    }

    fn set_version(&mut self, version: u32) {
        self.service.set_version(version);
    }
}
