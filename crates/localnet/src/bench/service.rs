//! The services for which the benchmark can generate operations.

use pbft_services::{kv, null};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    Kv,
    Null,
    /// A service whose operations the user must give.
    Other,
}

impl Service {
    /// The service with this name in a genesis, or in `--service`.
    pub fn named(name: &str) -> Self {
        match name {
            kv::NAME => Self::Kv,
            null::NAME => Self::Null,
            _ => Self::Other,
        }
    }
}
