//! A service whose results reveal any operation that runs twice, is lost, or runs under the wrong version.

use pbft_message::codec;
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
use std::sync::Arc;

/// The operation that [`Counter`] counts.
pub const INCREMENT: &[u8] = b"increment";

/// Counts increments. The result of each is the new count and the service version.
#[derive(Default)]
pub struct Counter {
    count: u64,
    version: Option<u32>,
}

impl Service for Counter {
    fn execute(&mut self, _: &Context, operation: &[u8]) -> Vec<u8> {
        if operation != INCREMENT {
            return Vec::new();
        }
        self.count += 1;
        codec::encode(&(self.count, self.version.unwrap_or(1)))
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
