//! The file that holds the state in which a successor cluster's service starts.

use pbft_crypto::{Digest, PublicKey};
use pbft_message::Genesis;
use pbft_protocol::execution::root_of;
use pbft_protocol::service::{Capabilities, RestoreError, Service, Snapshot};
use pbft_storage::{ChunkFiles, Disk, Identity, SnapshotError, SnapshotReader, write_snapshot, write_stored};
use std::iter::from_fn;

/// The file's name in a replica's home.
pub const INITIAL_STATE_FILE: &str = "initial-state";

/// The reason why an initial state cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InitialStateError {
    /// The file is missing or damaged.
    #[error("{0}; this genesis is a successor's, and its replicas need the file that pbft recover wrote")]
    File(#[from] SnapshotError),
    /// The file holds another state.
    #[error("it is not the state that the genesis names: copy it again from the output of pbft recover")]
    OtherState,
    /// The service refuses the state.
    #[error(transparent)]
    Service(#[from] RestoreError),
}

/// The Merkle root of a service's state.
pub(super) fn state_root(state: &dyn Snapshot) -> Digest {
    root_of(&(0..state.chunk_count()).map(|index| state.handle(index).digest()).collect::<Vec<_>>())
}

/// Writes the state of `service` as the initial state of the cluster of `genesis`.
pub fn write_initial_state<D: Disk>(disk: &mut D, genesis: &Genesis, service: &impl Service) -> Result<(), SnapshotError> {
    let (identity, state) = (Identity { cluster: genesis.cluster_id(), owner: PublicKey::from_bytes([0; 32]) }, service.snapshot());
    if state.has_stored_chunks() {
        let chunks = (0..state.chunk_count()).map(|index| state.handle(index)).map(|chunk| (chunk.digest(), || chunk));
        return write_stored((disk, None), INITIAL_STATE_FILE, (&identity, 0), (&[], Vec::new()), chunks).map(drop);
    }
    write_snapshot(disk, INITIAL_STATE_FILE, (&identity, 0), &[], (0..state.chunk_count()).map(|index| Ok(state.chunk(index))))
}

/// Puts `service` into the initial state that the genesis names. Does nothing if it names none.
///
/// The large chunks of a state that is kept on disk are copied to `files`.
pub fn unpack_initial_state<D: Disk>(
    disk: D,
    genesis: &Genesis,
    service: &mut impl Service,
    files: Option<&ChunkFiles>,
) -> Result<(), InitialStateError> {
    let Some(root) = genesis.initial_state() else { return Ok(()) };
    let mut file = SnapshotReader::open(disk, INITIAL_STATE_FILE)?.unpacking_into(files);
    let chunks = from_fn(|| file.next_stored().transpose()).collect::<Result<Vec<_>, _>>()?;
    if root_of(&chunks.iter().map(|chunk| chunk.digest()).collect::<Vec<_>>()) != root {
        return Err(InitialStateError::OtherState);
    }
    Ok(service.restore_chunks(chunks)?)
}
