//! The reasons why a replica gets no new home.

use crate::ceremony::ClusterFileError;
use crate::ceremony::join::JoinError;
use crate::ceremony::keys::KeyError;
use crate::ceremony::rotation::RotationError;
use crate::changes::error::Error;
use pbft_message::ReplicaId;
use pbft_os::paths::PathError;
use pbft_os::{CodedError, ExitCode};
use std::path::PathBuf;

/// The reason why a home was not created.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// This path holds something other than the remains of this replica's home.
    #[error("{} is not the home of replica {}: choose another --output. Nothing was changed", .0.display(), .1)]
    NotItsHome(PathBuf, ReplicaId),
    /// This home's `data` is a link without a target.
    #[error(
        "{} links to a data directory that is missing: mount its disk, and create the directory. Nothing was changed",
        .0.display()
    )]
    MissingDisk(PathBuf),
    /// The genesis cannot be expressed in TOML.
    #[error(transparent)]
    Encode(#[from] toml::ser::Error),
    /// The change is invalid, or its proposal cannot be written.
    #[error(transparent)]
    Change(#[from] Error),
    /// The cluster file is invalid.
    #[error(transparent)]
    ClusterFile(#[from] ClusterFileError),
    /// The home's files cannot be written.
    #[error(transparent)]
    Files(#[from] JoinError),
    /// A key or a journal cannot be created, or the replica is running.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The new key would be less protected than the old one.
    #[error(transparent)]
    Protection(#[from] RotationError),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl CodedError for RestoreError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::NotItsHome(..) | Self::MissingDisk(_) => (ExitCode::Io, "Exists"),
            Self::Encode(_) => (ExitCode::Configuration, "Configuration"),
            Self::Change(error) => error.codes(),
            Self::ClusterFile(error) => error.codes(),
            Self::Files(error) => error.codes(),
            Self::Key(error) => error.codes(),
            Self::Protection(error) => error.codes(),
            Self::Path(error) => error.codes(),
        }
    }
}
