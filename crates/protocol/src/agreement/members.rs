//! The members of the current epoch.

use pbft_message::{Authenticator, FAST_PATH_PROTOCOL, Genesis, NEWEST_PROTOCOL, ROTATION_PROTOCOL};
use std::ops::Deref;
use std::sync::Arc;

/// The replicas of the current epoch, their quorums and their parameters. They have the form of a genesis, which the changes so far
/// have amended (R22).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Members {
    amended: Arc<Genesis>,
    /// A genesis has to parse this from its name.
    protocol_version: u16,
}

impl Members {
    pub fn of(authenticator: &Authenticator) -> Self {
        Self { amended: authenticator.genesis().clone(), protocol_version: authenticator.chain().head().protocol_version() }
    }

    pub const fn has_fast_path(&self) -> bool {
        self.protocol_version >= FAST_PATH_PROTOCOL
    }

    /// Whether the primaries take turns (R10).
    pub const fn rotates(&self) -> bool {
        self.protocol_version >= ROTATION_PROTOCOL
    }

    /// Whether this build implements the epoch's protocol version.
    pub const fn is_protocol_known(&self) -> bool {
        self.protocol_version <= NEWEST_PROTOCOL
    }
}

impl Deref for Members {
    type Target = Genesis;

    fn deref(&self) -> &Genesis {
        &self.amended
    }
}
