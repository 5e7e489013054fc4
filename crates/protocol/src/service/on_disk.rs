//! The capability of a state that need not fit in memory.

use super::snapshot::RestoreError;
use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_message::{Blobs, ClientId};
use std::sync::Arc;

/// Keeps chunks that never change on the replica's disk.
///
/// The service's snapshots also implement [`stored_chunk`](super::Snapshot::stored_chunk). Its results and chunks must be the same
/// with any [`ChunkStore`], or without one.
pub trait OnDisk {
    /// Gives the service the place for its chunks.
    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>);

    /// Replaces the whole state by chunks that may be on disk. The replica calls it instead of [`restore`](super::Service::restore).
    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError>;

    /// The first failure to read a stored chunk since the last restore. From then on the service's results and state are
    /// meaningless, and the replica discards them. A service that fails for another reason returns [`StorageError::Service`].
    fn storage_failure(&self) -> Option<StorageError>;

    /// Announces the operations that are executed next, so that their reads can start together.
    fn prefetch(&self, _client: ClientId, _operations: &Blobs) {}

    /// The number of entries that are still to be moved to the format of the current version. It is used for monitoring.
    fn unmigrated_entries(&self) -> u64 {
        0
    }
}
