//! The size limit of an input, and the reasons why reading one fails.

use crate::size;
use std::io;

/// The maximum size of one kind of input. `docs/reference/limits.md` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The kind of input, with its article: "a genesis".
    pub name: &'static str,
    /// The maximum size in bytes.
    pub bytes: u64,
}

impl Limit {
    /// A replica's or client's `config.toml`.
    pub const CONFIG: Self = Self { name: "a configuration file", bytes: 1 << 20 };
    /// A genesis or a draft. The largest valid one has a million clients.
    pub const GENESIS: Self = Self { name: "a genesis", bytes: 256 << 20 };
    /// A secret key, or a member's public keys.
    pub const KEY: Self = Self { name: "a key file", bytes: 64 << 10 };
}

/// An error reading an input.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The input is missing or unreadable.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The input exceeds its limit.
    #[error("too large: the limit for {} is {}", .0.name, size::display(.0.bytes))]
    TooLarge(Limit),
    /// The input is not text, or does not have the expected form.
    #[error("{0}")]
    Invalid(String),
}
