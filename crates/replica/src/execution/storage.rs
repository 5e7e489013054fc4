//! The execution stage's care for a state that is kept on disk.

use super::messages::ExecutionError;
use super::{ExecutionStage, FULL_DISK_RETRY};
use crate::service_storage::check_service;
use pbft_message::{SequenceNumber, StableCertificate};
use pbft_protocol::execution::FrozenState;
use pbft_protocol::service::Service;
use pbft_storage::{ChunkCounts, ChunkFiles, Disk};
use std::time::Duration;

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// The figures of the chunk files. They are zero if the service keeps its state in memory.
    pub fn chunk_counts(&self) -> ChunkCounts {
        self.fetched.chunk_files().map(ChunkFiles::counts).unwrap_or_default()
    }

    /// The number of entries that the service has [yet to migrate](pbft_protocol::service::OnDisk::unmigrated_entries).
    pub fn unmigrated_entries(&self) -> u64 {
        self.executor.unmigrated_entries()
    }

    /// The last batch that has [erased data](pbft_protocol::execution::BatchExecutor::last_purge).
    pub const fn last_purge(&self) -> Option<SequenceNumber> {
        self.executor.last_purge()
    }

    /// The newest stable state with its certificate, whether or not it has been saved.
    pub fn newest_stable(&self) -> Option<(FrozenState, StableCertificate)> {
        self.executor.frozen(self.executor.servable().pop()?)
    }

    /// Fails if a chunk could not be read. No result that was computed since may leave the replica.
    pub(super) fn check_storage(&self) -> Result<(), ExecutionError> {
        self.fetched.chunk_files().map_or(Ok(()), ChunkFiles::check)?;
        Ok(check_service(&self.executor)?)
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
