//! Executes ordered batches, producing replies and checkpoints. Execution is separate from agreement so that a slow service
//! never stalls voting.
//!
//! - [`BatchExecutor`] runs batches in order on the service and the client table (R3, R7, R8), freezes the state at
//!   every checkpoint (R9), and serves it to peers.
//! - `ClientTable` holds the authorised clients and their executed requests (R8). [`RequestWindow`] mirrors one client's
//!   timestamps for agreement.
//! - [`MerkleTree`] computes the root over a state's chunks.
//! - [`FrozenState`] is a checkpointed state that can be served and saved. A [`Transfer`] (R14) or a saved snapshot turns it
//!   into an [`InstalledState`], which is verified against a certificate and ready to install.

mod checkpoints;
mod client_chunk;
mod client_entry;
mod client_table;
mod cluster_state;
mod executor;
mod file_repair;
mod frozen;
mod installed;
mod membership;
mod merkle;
mod outline;
mod poison;
mod result_cache;
mod safeguards;
mod server;
mod source;
mod state_transfer;
#[cfg(test)]
mod tests;
mod window;

pub use client_chunk::ClientTableError;
pub use executor::{BatchExecutor, Executed, InstallError, Ordered, OutOfOrder};
pub use file_repair::FileRepair;
pub use frozen::FrozenState;
pub use installed::{InstalledState, SavedStateError, SnapshotVerifier, saved_hand_offs};
pub use merkle::{MerkleTree, root_of};
pub use pbft_chunkmap::chunk_digest;
pub use poison::Poison;
pub use state_transfer::{ReplyOutcome, Transfer};
pub(crate) use window::Admission;
pub use window::RequestWindow;

/// The maximum size of a chunk. A service with a larger state must split it.
pub const MAX_CHUNK_BYTES: u64 = 256 << 20;

/// The maximum number of chunks in either part of a state (the service or the client table).
const MAX_CHUNKS: usize = 1 << 22;
