//! The errors that stop a replica.

use crate::exit::{ExitCode, recovery_exit_code};
use crate::setup::home::HomeError;
use crate::telemetry::http::HttpError;
use pbft_network::BindError;
use pbft_replica::{ExecutionError, RecoveryError};
use pbft_storage::{DiskError, JournalError, OpenError, SnapshotError};
use std::io;
use std::path::PathBuf;

/// Why a replica did not start, or ended.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The home is not usable.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The service that the genesis names is not built in.
    #[error("the genesis names the service {0}, which this program does not have: kv or null")]
    UnknownService(String),
    /// The journal did not open.
    #[error(
        "the journal in {path} is not usable: {source}. If it is lost, move {path} away and start with --rejoin: the replica then \
         follows, and never votes"
    )]
    Journal {
        /// The data directory.
        path: PathBuf,
        /// Why.
        source: OpenError,
    },
    /// The disk failed while the journal was opened. Nothing is known to be lost.
    #[error("the disk under {path} failed: {source}; check it, and start again: what is durable is not lost")]
    Disk {
        /// The data directory.
        path: PathBuf,
        /// What the system said.
        source: DiskError,
    },
    /// The disk does not hold what this replica can go on from.
    #[error("cannot go on from {path}: {source}")]
    Recovery {
        /// The data directory.
        path: PathBuf,
        /// Why.
        source: RecoveryError,
    },
    /// The port.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The address for HTTP.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The disk failed while running.
    #[error("the replica ended so as not to contradict itself: {0}")]
    JournalFailed(JournalError),
    /// A snapshot could not be written.
    #[error("the replica ended, a snapshot could not be written: {0}; check the disk, a restart goes on from what is durable")]
    SnapshotFailed(SnapshotError),
    /// Execution cannot go on.
    #[error("execution cannot go on: {0}")]
    Execution(ExecutionError),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// A thread ended that should not.
    #[error("the thread {0} ended unexpectedly: a defect of this program or of the service; the log says more")]
    ThreadEnded(&'static str),
    /// A thread panicked.
    #[error("the thread {0} panicked: a defect of this program or of the service; the log says more")]
    Panicked(&'static str),
}

impl RunError {
    /// The process's exit code for this error.
    pub const fn exit_code(&self) -> ExitCode {
        match self {
            Self::Home(error) => error.exit_code(),
            // A disk that failed may be well at the next start. What is damaged or another's stays so.
            Self::UnknownService(_) | Self::Journal { .. } => ExitCode::Configuration,
            Self::Recovery { source, .. } => recovery_exit_code(source),
            _ => ExitCode::Io,
        }
    }
}
