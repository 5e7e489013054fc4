//! The reasons why a value cannot be sealed or opened.

use pbft_message::Blob;
use pbft_services::kv::SecretId;
use std::path::PathBuf;

/// A failure that concerns a sealed range. A write that fails with it has had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SealError {
    /// This client does not hold the secret that a key needs.
    #[error(
        "the key {} is sealed with the secret {secret}, which this client does not hold: ask {contact} for it, and run `pbft secret accept`",
        quote(key)
    )]
    NoSecret {
        /// The key.
        key: Blob,
        /// The secret.
        secret: SecretId,
        /// Whom to ask, according to the policy.
        contact: String,
    },
    /// A value was sealed for another key, or its header is damaged.
    #[error("the value of {} was sealed for another key, or its header is damaged: write it again, or delete it", quote(key))]
    Moved {
        /// The key under which it was found.
        key: Blob,
    },
    /// A value has changed since it was sealed.
    #[error("the sealed value of {} is damaged: write it again, or delete it", quote(key))]
    Damaged {
        /// The key.
        key: Blob,
    },
    /// A command compares sealed values, or sorts by them.
    #[error("the value of {} is sealed, so it cannot be compared or sorted: use its revision or version instead", quote(key))]
    Compared {
        /// The first sealed key that the command concerns.
        key: Blob,
    },
    /// A secret's file cannot be used.
    #[error("secret file {}: {problem}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        problem: String,
    },
    /// The operating system's random source failed.
    #[error("cannot get random bytes from the operating system: {0}")]
    NoRandomness(String),
}

impl SealError {
    /// The error's machine-readable name.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::NoSecret { .. } => "NoSecret",
            Self::Moved { .. } | Self::Damaged { .. } => "DamagedValue",
            Self::Compared { .. } => "SealedComparison",
            Self::File { .. } => "SecretFile",
            Self::NoRandomness(_) => "Io",
        }
    }
}

/// A key may hold any bytes, and must not pose as our text.
fn quote(key: &[u8]) -> String {
    str::from_utf8(key).map_or_else(|_| format!("\"{}\"", key.escape_ascii()), |text| format!("{text:?}"))
}
