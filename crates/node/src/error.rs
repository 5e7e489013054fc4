//! The errors that stop a replica.

use crate::exit::recovery_exit_code;
use crate::setup::home_error::HomeError;
use crate::telemetry::http::HttpError;
use pbft_message::SequenceNumber;
use pbft_network::BindError;
use pbft_os::ExitCode;
use pbft_replica::{ExecutionError, RecoveryError};
use pbft_storage::{DiskError, JournalError, OpenError, SnapshotError};
use std::io;
use std::path::PathBuf;

/// The reason why a replica failed to start or stopped running.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The home is not usable.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The service could not be created.
    #[error(transparent)]
    NoService(Box<dyn std::error::Error + Send + Sync>),
    /// The agent that holds the signing key cannot sign. It may be back at the next start, so this is no error of configuration.
    #[error("the replica cannot sign: {0}. For a key or token that is lost, see docs/operate/hsm.md")]
    Signer(String),
    /// The journal could not be opened.
    #[error(
        "the journal in {path} is not usable: {source}. If it is lost, run pbft member restore. Or move {path} away and start \
         with --rejoin: the replica then \
         follows the cluster but never votes"
    )]
    Journal {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: OpenError,
    },
    /// The disk failed during recovery. No data is known to be lost.
    #[error("the disk under {path} failed: {source}; check it and start again; durable data is not lost")]
    Disk {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: DiskError,
    },
    /// The replica cannot be recovered from the data on disk.
    #[error("cannot recover from {path}: {source}")]
    Recovery {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: RecoveryError,
    },
    /// A check has replayed the journal, and reached another state than the replicas certified at the end of an epoch.
    #[error(
        "{path}: the replayed state differs from the one that the replicas certified at sequence number {sequence}, so a start would \
         halt. Most likely this program executes differently from theirs: use the release that they ran. Otherwise start the \
         replica, stop it, and run pbftd repair --from-certificate"
    )]
    ReplayDiffers {
        /// The data directory.
        path: PathBuf,
        /// The end of that epoch.
        sequence: SequenceNumber,
    },
    /// A check has reached too few replicas to learn whether they have admitted a newcomer. A start waits for them instead.
    #[error("too few replicas answer to tell whether a change has admitted this one: {0}")]
    Unanswered(String),
    /// A UDP port could not be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The HTTP address could not be opened.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// A journal write failed while the replica was running.
    #[error("the replica stopped because it cannot persist its votes: {0}")]
    JournalFailed(JournalError),
    /// A snapshot could not be written.
    #[error("the replica stopped because a snapshot could not be written: {0}; check the disk, then restart to resume")]
    SnapshotFailed(SnapshotError),
    /// Execution failed.
    #[error("execution failed: {0}")]
    Execution(ExecutionError),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// A thread exited unexpectedly.
    #[error("the thread {0} ended unexpectedly: this is a bug in this program or in the service; see the log")]
    ThreadEnded(&'static str),
    /// A thread panicked.
    #[error("the thread {0} panicked: this is a bug in this program or in the service; see the log")]
    Panicked(&'static str),
}

impl RunError {
    /// Classifies a failure to recover from the data directory at `path`.
    pub(crate) fn from_recovery(path: PathBuf, error: RecoveryError) -> Self {
        match error {
            RecoveryError::Journal(OpenError::Disk(source))
            | RecoveryError::Fetched(source)
            | RecoveryError::Snapshot(SnapshotError::Disk(source)) => Self::Disk { path, source },
            RecoveryError::Journal(source) => Self::Journal { path, source },
            RecoveryError::Service(cause) => Self::Execution(ExecutionError::Service(cause)),
            source => Self::Recovery { path, source },
        }
    }

    /// Describes the damaged or missing file of the state that caused this error, if one did. Recovering again repairs such a file.
    pub(crate) fn lost_file(&self) -> Option<String> {
        match self {
            Self::Disk { source, .. }
            | Self::Execution(ExecutionError::Disk(source))
            | Self::SnapshotFailed(SnapshotError::Disk(source)) => source.is_lost_chunk().then(|| source.to_string()),
            Self::SnapshotFailed(damaged @ SnapshotError::Damaged { .. }) => Some(damaged.to_string()),
            _ => None,
        }
    }

    /// Whether the run ended only so that the next can start from a snapshot whose files are back.
    pub(crate) fn is_repaired(&self) -> bool {
        matches!(self, Self::Execution(ExecutionError::Disk(source)) if source.is_repaired())
    }

    /// Whether one of the replica's ports is occupied.
    pub(crate) const fn is_port_in_use(&self) -> bool {
        matches!(
            self,
            Self::Bind(BindError::AddressInUse { .. })
                | Self::Http(HttpError::AddressInUse(_))
                | Self::Home(HomeError::TcpPortInUse { .. })
        )
    }

    /// The process's exit code for this error.
    pub const fn exit_code(&self) -> ExitCode {
        match self {
            Self::Home(error) => error.exit_code(),
            // A disk failure may be gone at the next start; damaged or foreign data will not be.
            Self::Journal { .. } | Self::ReplayDiffers { .. } | Self::NoService(_) => ExitCode::Configuration,
            Self::Recovery { source, .. } => recovery_exit_code(source),
            _ => ExitCode::Io,
        }
    }
}
