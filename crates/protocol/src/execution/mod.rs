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
mod limits;
mod membership;
mod merkle;
mod outline;
mod poison;
mod result_cache;
mod safeguards;
mod server;
mod service_setup;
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
pub use limits::MAX_CHUNK_BYTES;
pub use merkle::{MerkleTree, root_of};
pub use pbft_chunkmap::chunk_digest;
pub use poison::Poison;
pub use service_setup::check_versions;
pub use state_transfer::{ReplyOutcome, Transfer};
pub(crate) use window::Admission;
pub use window::RequestWindow;
