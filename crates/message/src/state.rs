//! Checkpoint contents and state transfer messages (R9, R14).

use crate::{Blob, Epoch, SequenceNumber, codec};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// The input of a checkpoint digest (R9). Correct replicas that executed the same batches have the same value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointState {
    /// The last executed sequence number.
    pub sequence: SequenceNumber,
    /// The configuration epoch.
    pub epoch: Epoch,
    /// The digest of the cluster configuration. In an epoch's last state, it covers the next one too (R22).
    pub configuration: Digest,
    /// The Merkle root over the service's chunks.
    pub service_root: Digest,
    /// The Merkle root over the client table's chunks.
    pub clients_root: Digest,
    /// The latest time visible to the service, in microseconds since 1970 (R3).
    pub time: u64,
}

impl CheckpointState {
    /// The digest that CHECKPOINT messages carry.
    pub fn digest(&self) -> Digest {
        Digest::of("pbft checkpoint", &[&codec::encode(self)])
    }
}

/// The two parts of a state; each is a list of chunks under a Merkle root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StatePart {
    /// The service's own state.
    Service,
    /// The client table (R8).
    Clients,
}

/// A state transfer request (R14).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FetchState {
    /// Asks for the state's outline: its [`CheckpointState`] and the digest of each chunk.
    Outline {
        /// The stable checkpoint wanted.
        sequence: SequenceNumber,
    },
    /// Asks for as many of the listed chunks as fit in one reply.
    Chunks {
        /// The stable checkpoint wanted.
        sequence: SequenceNumber,
        /// The part that the chunks belong to.
        part: StatePart,
        /// The chunk indices, in ascending order. A last one of `u32::MAX` asks for a longer reply.
        indices: Vec<u32>,
        /// The byte offset at which to start in the first chunk.
        offset: u64,
    },
    /// Asks for a further page of an outline that came as an [`OutlinePage`].
    OutlinePage {
        /// The stable checkpoint wanted.
        sequence: SequenceNumber,
        /// The page's index.
        page: u32,
    },
    /// Asks for a chunk file, whichever state it belongs to.
    File {
        /// The chunk's digest.
        digest: Digest,
        /// The byte offset at which to start.
        offset: u64,
    },
}

impl FetchState {
    /// The requested checkpoint, or 0 for a file.
    pub const fn sequence(&self) -> SequenceNumber {
        match self {
            Self::Outline { sequence } | Self::Chunks { sequence, .. } | Self::OutlinePage { sequence, .. } => *sequence,
            Self::File { .. } => SequenceNumber::GENESIS,
        }
    }
}

/// A state transfer reply. It is untrusted until checked against the certified digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateReply {
    /// The outline of a state.
    Outline {
        /// The input of the certified digest.
        state: CheckpointState,
        /// The digests of the service's chunks.
        service: Vec<Digest>,
        /// The digests of the client table's chunks.
        clients: Vec<Digest>,
    },
    /// Pieces of chunks.
    Chunks {
        /// The stable checkpoint they belong to.
        sequence: SequenceNumber,
        /// The part that they belong to.
        part: StatePart,
        /// The pieces in order; only the last may be incomplete.
        pieces: Vec<ChunkPiece>,
    },
    /// The sender no longer has the requested state.
    Gone {
        /// The requested checkpoint.
        sequence: SequenceNumber,
        /// The newest checkpoint that the sender can serve.
        newest: SequenceNumber,
    },
    /// A part of an outline. It is sent only if the whole outline would exceed the limit on messages.
    OutlinePage(Box<OutlinePage>),
    /// A piece of a chunk file.
    File {
        /// The chunk's digest.
        digest: Digest,
        /// The piece, with index 0, or `None` if the sender lacks the file.
        piece: Option<ChunkPiece>,
    },
}

/// An outline with only some of the digests of the service's chunks. It can be verified without the other pages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlinePage {
    /// The input of the certified digest.
    pub state: CheckpointState,
    /// The number of the service's chunks.
    pub service_chunks: u32,
    /// For each page, the node of the Merkle tree above its digests.
    pub nodes: Vec<Digest>,
    /// The index of this page.
    pub page: u32,
    /// The digests of the service's chunks on this page.
    pub service: Vec<Digest>,
    /// The digests of the client table's chunks.
    pub clients: Vec<Digest>,
}

/// A piece of one chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkPiece {
    /// The chunk's index.
    pub index: u32,
    /// The piece's byte offset in the chunk.
    pub offset: u64,
    /// The size of the whole chunk, in bytes.
    pub size: u64,
    /// The piece's data.
    pub bytes: Blob,
}
