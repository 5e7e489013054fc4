//! The immutable state at a checkpoint, for serving to peers and saving to disk.

use super::client_entry::CLIENT_CHUNKS;
use super::installed::{InstalledState, SavedHeader};
use crate::service::Snapshot;
use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_message::{CheckpointState, HandOff, StableCertificate, StatePart, StateReply, codec};
use std::fmt;
use std::sync::Arc;

/// The state at a checkpoint. It is served or saved while execution continues, and is cheap to clone.
#[derive(Clone)]
pub struct FrozenState {
    /// The summary that the checkpoint digest covers.
    pub state: CheckpointState,
    /// The service's chunks.
    pub service: Arc<dyn Snapshot>,
    /// The digests of the service's chunks.
    pub service_leaves: Arc<Vec<Digest>>,
    /// The client table's chunks.
    pub clients: Arc<dyn Snapshot>,
    /// The digests of the client table's chunks.
    pub clients_leaves: Arc<Vec<Digest>>,
}

impl FrozenState {
    /// A part's chunks.
    pub fn snapshot(&self, part: StatePart) -> &dyn Snapshot {
        match part {
            StatePart::Service => &*self.service,
            StatePart::Clients => &*self.clients,
        }
    }

    /// The digests of a part's chunks.
    pub fn leaves(&self, part: StatePart) -> &[Digest] {
        match part {
            StatePart::Service => &self.service_leaves,
            StatePart::Clients => &self.clients_leaves,
        }
    }

    /// The header of a saved snapshot, which [`chunks`](Self::chunks) follow.
    /// [`InstalledState::from_saved`](super::InstalledState::from_saved) reads both back.
    /// The hand-offs make the snapshot verifiable from the genesis alone (R22).
    pub fn header(&self, certificate: &StableCertificate, hand_offs: &[HandOff]) -> Vec<u8> {
        let header =
            SavedHeader { certificate: certificate.clone(), state: self.state.clone(), service_chunks: self.service.chunk_count() };
        if self.clients.chunk_count() > CLIENT_CHUNKS { codec::encode(&(header, hand_offs)) } else { codec::encode(&header) }
    }

    /// All chunks, serialised lazily: first the service's, then the client table's.
    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let part = |snapshot: &Arc<dyn Snapshot>| {
            let snapshot = snapshot.clone();
            (0..snapshot.chunk_count()).map(move |index| snapshot.chunk(index))
        };
        part(&self.service).chain(part(&self.clients))
    }

    pub(super) fn outline(&self) -> StateReply {
        StateReply::Outline {
            state: self.state.clone(),
            service: self.service_leaves.to_vec(),
            clients: self.clients_leaves.to_vec(),
        }
    }
}

/// Passes a state on without a service that could interpret it.
impl From<InstalledState> for FrozenState {
    fn from(InstalledState { state, service, clients, .. }: InstalledState) -> Self {
        Self {
            state,
            service: Arc::new(Handles(service.chunks)),
            service_leaves: Arc::new(service.leaves),
            clients: Arc::new(Handles(clients.chunks)),
            clients_leaves: Arc::new(clients.leaves),
        }
    }
}

/// Chunks that may be on disk.
struct Handles(Vec<Chunk>);

impl Snapshot for Handles {
    fn chunk_count(&self) -> u32 {
        u32::try_from(self.0.len()).unwrap_or(u32::MAX)
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        self.stored_chunk(index).and_then(|chunk| chunk.read_all().ok()).map(Vec::from).unwrap_or_default()
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        self.0.get(usize::try_from(index).ok()?).cloned()
    }
}

impl fmt::Debug for FrozenState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("FrozenState").field("state", &self.state).finish_non_exhaustive()
    }
}
