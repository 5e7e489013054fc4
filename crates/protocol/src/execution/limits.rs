//! The limits on the size of a state.

/// The maximum size of a chunk. A service with a larger state must split it.
pub const MAX_CHUNK_BYTES: u64 = 256 << 20;

/// The maximum number of chunks in either part of a state (the service or the client table).
pub(super) const MAX_CHUNKS: usize = 1 << 22;
