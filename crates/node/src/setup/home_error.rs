//! The reasons why a home directory cannot be used.

use pbft_message::{GenesisError, ReplicaId};
use pbft_os::{CodedError, ExitCode, KeyFileError};
use pbft_storage::{CreateError, LockError};
use pbft_text::ReadError;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// An error from loading or initialising a home.
#[derive(Debug, thiserror::Error)]
pub enum HomeError {
    /// A file is missing or unreadable.
    #[error("cannot read {path}: {source}{}", hint(source))]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file is not valid TOML or does not have the expected fields.
    #[error("{path} is not valid: {reason}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The error, with its line and column.
        reason: String,
    },
    /// The genesis is invalid.
    #[error("{path}: {source}")]
    Genesis {
        /// The file.
        path: PathBuf,
        /// The validation error.
        source: GenesisError,
    },
    /// A key file is unusable.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// The configuration contradicts itself or the genesis.
    #[error("{path}: {reason}")]
    Config {
        /// The file.
        path: PathBuf,
        /// The validation error.
        reason: String,
    },
    /// The key is not the one that the genesis names.
    #[error("{path} is not the key that the genesis names for replica {replica}: use the home that was made for it")]
    WrongKey {
        /// The key file.
        path: PathBuf,
        /// The replica.
        replica: ReplicaId,
    },
    /// A published development key is used outside a test network.
    #[error("{path} is a published development key, but this genesis is not a test network: create keys with pbft ceremony card")]
    DevelopmentKey {
        /// The key file.
        path: PathBuf,
    },
    /// There is no journal.
    #[error(
        "{path} holds no journal, and a replica must not vote without its journal. Check that this is the right home. \
         If the disk was lost, run pbft member restore, or start with --rejoin: it then follows the cluster but \
         never votes. If too few journals are left for a quorum, run pbft recover instead. \
         For a new replica, pbft ceremony card creates the key and the journal together"
    )]
    NoJournal {
        /// The data directory.
        path: PathBuf,
    },
    /// The data directory could not be created.
    #[error("cannot initialise {path}: {source}")]
    CreateData {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The data directory is in use or not accessible.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// Another process has a port of `[tcp]`.
    #[error("TCP address {address} ({setting}) is already in use: stop what listens there, or set another port in config.toml")]
    TcpPortInUse {
        /// The setting that names the port.
        setting: &'static str,
        /// The requested address.
        address: SocketAddr,
    },
    /// The journal already exists or cannot be written.
    #[error(transparent)]
    CreateJournal(#[from] CreateError),
}

/// Returns a hint to append to the error for a file that cannot be opened.
fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; make the user that runs the replica its owner (chown)",
        io::ErrorKind::NotFound => {
            "; is this a replica's home? pbftd keeps config.toml, genesis.toml, keys/ and data/ there. \
             pbft ceremony adopt completes a new home. If the disk was lost, run pbft member restore"
        }
        _ => "",
    }
}

impl HomeError {
    /// The process's exit code for this error.
    pub const fn exit_code(&self) -> ExitCode {
        match self {
            Self::CreateData { .. } | Self::Lock(_) | Self::TcpPortInUse { .. } | Self::CreateJournal(_) => ExitCode::Io,
            _ => ExitCode::Configuration,
        }
    }
}

impl CodedError for HomeError {
    fn codes(&self) -> (ExitCode, &'static str) {
        (self.exit_code(), "Home")
    }
}

pub(super) fn read_error(path: &Path, error: ReadError) -> HomeError {
    match error {
        ReadError::Io(source) => HomeError::Read { path: path.to_owned(), source },
        error => HomeError::Syntax { path: path.to_owned(), reason: error.to_string() },
    }
}
