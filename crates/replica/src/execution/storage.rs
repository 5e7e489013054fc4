//! The execution stage's care for a state that is kept on disk.

use super::ExecutionStage;
use super::messages::ExecutionError;
use pbft_protocol::service::Service;
use pbft_storage::{ChunkFiles, Disk, DiskError};
use std::io;
use std::time::Duration;

/// The delay before retrying a write that failed on a full disk.
pub(super) const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// Fails if a chunk could not be read. No result that was computed since may leave the replica.
    pub(super) fn check_storage(&self) -> Result<(), ExecutionError> {
        self.fetched.chunk_files().map_or(Ok(()), ChunkFiles::check)?;
        let malformed = |error| DiskError { operation: "use", file: "the state".to_owned(), source: io::Error::other(error) };
        self.executor.storage_failure().map_or(Ok(()), |error| Err(malformed(error).into()))
    }

    /// Writes the new chunks that exceed their share of the memory. On a full disk they stay there. Few more can follow, because the
    /// journal is on the same disk and soon stops the replica from taking further batches.
    pub(super) fn write_excess_chunks(&mut self, now: Duration) -> Result<(), ExecutionError> {
        match self.fetched.chunk_files().filter(|_| self.writes_resume_at <= now).map_or(Ok(()), ChunkFiles::write_excess) {
            Err(error) if error.is_full() => self.writes_resume_at = now.saturating_add(FULL_DISK_RETRY),
            written => written?,
        }
        Ok(())
    }
}
