//! A service whose results reveal any operation that runs twice, is lost, or runs under the wrong version.

use pbft_message::{Blobs, codec};
use pbft_protocol::service::{Context, Readout, RestoreError, Service, Snapshot};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The operation that [`Counter`] counts.
pub const INCREMENT: &[u8] = b"increment";

/// The result of any read at this count.
pub fn read_result(count: u64) -> Vec<u8> {
    codec::encode(&(count / 4))
}

/// Counts increments. The result of each is the new count and the service version.
pub struct Counter {
    /// The highest count of all replicas, which share it.
    highest: Arc<AtomicU64>,
    count: u64,
    version: Option<u32>,
}

impl Counter {
    pub const fn new(highest: Arc<AtomicU64>) -> Self {
        Self { highest, count: 0, version: None }
    }
}

impl Service for Counter {
    fn execute(&mut self, _: &Context, operation: &[u8]) -> Vec<u8> {
        if operation != INCREMENT {
            return Vec::new();
        }
        self.count += 1;
        self.highest.fetch_max(self.count, Ordering::Relaxed);
        codec::encode(&(self.count, self.version.unwrap_or(1)))
    }

    /// The result changes with every fourth increment, so replicas also agree on it at different revisions.
    fn read(&self, _: &Blobs, _: usize) -> Readout {
        Readout { revision: self.count, results: vec![read_result(self.count)] }
    }

    fn max_version(&self) -> u32 {
        u32::MAX
    }

    fn set_version(&mut self, version: u32) {
        self.version = Some(version);
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(codec::encode(&self.count))
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.count = codec::decode(&chunks[0]).map_err(|error| RestoreError { chunk: 0, reason: error.to_string() })?;
        Ok(())
    }
}
