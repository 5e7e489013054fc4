//! The reasons why a value cannot be sealed or opened.

use pbft_message::Blob;
use pbft_services::kv::{Interval, SecretId};
use std::path::PathBuf;

/// A failure that concerns a sealed range. A write that fails with it has had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SealError {
    /// This client does not hold the secret that a key needs.
    #[error(
        "the key {} is sealed with the secret {secret}, which this client does not hold: ask {contact} for it, and run `pbft secret accept`. \
         The range is {range}",
        quote(key)
    )]
    NoSecret {
        /// The key.
        key: Blob,
        /// The secret.
        secret: SecretId,
        /// Whom to ask, according to the policy.
        contact: String,
        /// The range that seals the key, or has sealed it.
        range: Box<Interval>,
    },
    /// The file of a range's secret cannot be used.
    #[error("the sealed range of {range} needs an unusable {cause}")]
    UnusableSecret {
        /// The range.
        range: Box<Interval>,
        /// The problem with the file.
        cause: Box<Self>,
    },
    /// A gateway holds the secret, but has not authenticated its caller.
    #[error(
        "the key {} is sealed, and the gateway opens {range} only for authenticated callers: connect through a Unix socket that \
         other users cannot write to, present a client certificate, or log in as a user",
        quote(key)
    )]
    Withheld {
        /// The key.
        key: Blob,
        /// The range that seals the key, or has sealed it.
        range: Box<Interval>,
    },
    /// The policy has removed a seal that this client remembers, or has given it a secret that others may know.
    #[error(
        "no value was sent for the key {}: the operators have unsealed {range}, or chosen a secret that is or was in use elsewhere. \
         If you agree with that, run `pbft secret lift` for the range with this client's home",
        quote(key)
    )]
    Disputed {
        /// The key.
        key: Blob,
        /// The keys around it whose seal has changed.
        range: Box<Interval>,
    },
    /// The file with the seals that the home remembers cannot be read.
    #[error(
        "{}: {problem}. No value is sent while this home cannot tell which ranges it has seen sealed: restore the file, or \
         delete it to forget them",
        path.display()
    )]
    RecordUnreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        problem: String,
    },
    /// That file cannot be written.
    #[error("cannot save the seals in {}: {problem}; set state_directory in config.toml to a writable directory", path.display())]
    RecordNotSaved {
        /// The file.
        path: PathBuf,
        /// The cause.
        problem: String,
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
            Self::File { .. } | Self::UnusableSecret { .. } => "SecretFile",
            Self::Withheld { .. } => "PermissionDenied",
            Self::Disputed { .. } => "SealChanged",
            Self::RecordUnreadable { .. } | Self::RecordNotSaved { .. } => "SealsFile",
            Self::NoRandomness(_) => "Io",
        }
    }
}

/// A key may hold any bytes, and must not pose as our text.
fn quote(key: &[u8]) -> String {
    str::from_utf8(key).map_or_else(|_| format!("\"{}\"", key.escape_ascii()), |text| format!("{text:?}"))
}
