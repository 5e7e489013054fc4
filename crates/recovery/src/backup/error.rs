//! The errors of this library, and their codes.

use crate::backup::manifest::Description;
use indicatif::HumanBytes;
use pbft_os::paths::PathError;
use pbft_os::{CodedError, ExitCode};
use pbft_text::duration;
use std::fs::TryLockError;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The reason why a backup cannot be stored, checked or fetched.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An operation on a local file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The replica's backup cannot be saved, or is not valid.
    #[error(transparent)]
    Save(#[from] crate::Error),
    /// A text is not a recipient. It is not quoted, because it may be a secret key.
    #[error("a recipient is a public key that begins with age1, as age-keygen prints it")]
    Recipient,
    /// A file does not hold secret keys.
    #[error("{}: {cause}; expected the file that age-keygen wrote", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// The cause.
        cause: Cause,
    },
    /// The backup is encrypted to these recipients, and no key of theirs was given.
    #[error("the backup is encrypted, and no --identity file holds the secret key of {}", .0.join(" or "))]
    KeyUnavailable(Vec<String>),
    /// The repository's URL holds credentials.
    #[error("put the credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, not into the URL")]
    CredentialsInUrl,
    /// The URL or the environment does not describe a bucket.
    #[error("{url}: {cause}")]
    Bucket {
        /// The repository's URL.
        url: String,
        /// The cause.
        cause: Cause,
    },
    /// The repository's directory cannot be opened.
    #[error(transparent)]
    Open(Cause),
    /// An operation on the storage has failed.
    #[error("cannot {operation} {file}: {}", with_root_cause(&**cause))]
    Storage {
        /// The operation as a verb.
        operation: &'static str,
        /// The file's path or URL.
        file: String,
        /// The cause.
        cause: Cause,
    },
    /// A write that must not replace a file has failed.
    #[error("{0}; if the server has no conditional writes, set AWS_CONDITIONAL_PUT=disabled")]
    ConditionalWrite(Box<Self>),
    /// A manifest cannot be encoded.
    #[error(transparent)]
    Encode(serde_json::Error),
    /// A file or directory of the repository has the wrong contents.
    #[error("{file}: {defect}")]
    Invalid {
        /// Its path or URL.
        file: String,
        /// The defect.
        defect: Defect,
    },
    /// A check has failed for some backups.
    #[error("{cause}{}", advice(cause, numbers))]
    Check {
        /// The numbers of these backups.
        numbers: Vec<u32>,
        /// The error of the newest one.
        cause: Arc<Self>,
    },
    /// The repository at this location lacks the backup that was asked for.
    #[error("{} holds no backup with this cluster and number: see pbft backup list", .0.display())]
    NoBackup(PathBuf),
    /// The newest current backup is too old, or there is none.
    #[error("{} has no current backup from the last {}: check the timer and its log", location.display(), duration::display(*max_age))]
    TooOld {
        /// The repository.
        location: PathBuf,
        /// The greatest acceptable age.
        max_age: Duration,
    },
    /// The directory that a fetch should create exists.
    #[error("{} exists: choose another name", .0.display())]
    Exists(PathBuf),
    /// Another run is using the staging directory.
    #[error("cannot lock {} ({error}): wait for the other backup to end", path.display())]
    Locked {
        /// The staging directory.
        path: PathBuf,
        /// The cause.
        error: TryLockError,
    },
    /// The staging directory's disk is too full.
    #[error("{} needs {} of free space: free some, or choose another --staging", path.display(), HumanBytes(*needed_bytes))]
    NoSpace {
        /// The staging directory.
        path: PathBuf,
        /// The free space that a run needs.
        needed_bytes: u64,
    },
    /// A backup without encryption would follow an encrypted one.
    #[error("the repository is encrypted: give --recipient, or use another repository")]
    Unencrypted,
    /// The backup is not current and adds nothing, so it was not stored.
    #[error(
        "the backup may lack acknowledged writes; it holds nothing new, and was not stored. Check the replica with pbft doctor"
    )]
    NothingNew,
    /// The backup was stored, but is not current.
    #[error(
        "the backup may lack acknowledged writes; it was stored as number {}, {}. Check the replica with pbft doctor",
        .0.number, .0.protection()
    )]
    NotCurrent(Description),
}

/// A defect of a file or directory in a repository.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Defect {
    /// A directory has more files than this limit.
    #[error("it has more than {0} files")]
    TooManyFiles(usize),
    /// A file is larger than this limit.
    #[error("it exceeds {0} bytes")]
    TooLarge(u64),
    /// A manifest is damaged or has another format.
    #[error("{0}; nothing is pruned until you delete this file")]
    Manifest(String),
    /// A manifest has the highest possible number.
    #[error("no number is left: use another repository")]
    NoNumberLeft,
    /// Two runs have used the repository at once.
    #[error("another run has added a backup meanwhile: give each replica its own repository")]
    OtherWriter,
    /// An object does not match its checksum.
    #[error("it is damaged: delete it, so that the next backup stores the file again")]
    Damaged,
    /// An object did not match its checksum, and was deleted.
    #[error("it was damaged and has been deleted: check the storage")]
    Deleted,
    /// An object is missing or has the wrong size.
    #[error("it is missing or cut off: back up again")]
    Missing,
}

impl CodedError for Error {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Path(error) => error.codes(),
            Self::Save(error) => error.codes(),
            Self::Check { cause, .. } => cause.codes(),
            Self::Recipient => (ExitCode::Usage, "Usage"),
            Self::Identity { .. } | Self::CredentialsInUrl | Self::Bucket { .. } | Self::Unencrypted => {
                (ExitCode::Configuration, "Configuration")
            }
            Self::KeyUnavailable(_) => (ExitCode::Configuration, "KeyUnavailable"),
            Self::Open(_) | Self::Storage { .. } | Self::ConditionalWrite(_) | Self::Encode(_) | Self::NoSpace { .. } => {
                (ExitCode::Io, "Io")
            }
            Self::Exists(_) => (ExitCode::Io, "Exists"),
            Self::Locked { .. } => (ExitCode::Io, "Locked"),
            Self::Invalid { .. } => (ExitCode::No, "Invalid"),
            Self::NoBackup(_) => (ExitCode::No, "NoBackup"),
            Self::TooOld { .. } | Self::NothingNew | Self::NotCurrent(_) => (ExitCode::No, "StaleBackup"),
        }
    }
}

/// An HTTP error leaves out its cause, such as a refused connection or an unknown certificate.
fn with_root_cause(error: &dyn std::error::Error) -> String {
    let text = error.to_string();
    let root = std::iter::successors(error.source(), |&error| error.source()).last();
    match root.map(ToString::to_string) {
        Some(root) if !text.contains(&root) => format!("{text}: {root}"),
        _ => text,
    }
}

/// Only damage shows that backups are lost. After any other error, the check may succeed when it is repeated.
fn advice(cause: &Error, numbers: &[u32]) -> String {
    if !matches!(cause, Error::Invalid { .. }) {
        return String::new();
    }
    let numbers = Vec::from_iter(numbers.iter().map(u32::to_string)).join(", ");
    format!(". These backups cannot be restored: {numbers}. If one stays so after the next backup, delete its file in backups/")
}
