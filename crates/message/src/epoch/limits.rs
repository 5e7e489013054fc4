//! The limits on epochs and names, which errors quote.

/// The longest name of a client.
pub const MAX_NAME_BYTES: usize = 64;

/// The highest epoch. It bounds the size of a chain.
pub const MAX_EPOCH: u64 = 1000;
