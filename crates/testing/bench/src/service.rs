//! The services for which the benchmark can generate operations.

use pbft_services::{kv, null};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Service {
    /// The key-value store.
    #[default]
    Kv,
    /// A service that does nothing, for benchmarks.
    Null,
}

impl Service {
    /// The service's name in the genesis.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kv => kv::NAME,
            Self::Null => null::NAME,
        }
    }
}
