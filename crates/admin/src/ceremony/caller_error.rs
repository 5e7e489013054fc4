//! Carries an error of the caller's own code through this library.

use pbft_os::{CodedError, ExitCode};

/// The error of a callback or of a [`Keyring`](crate::ceremony::keyring::Keyring). It keeps its message and its codes.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CallerError(pub Box<dyn CodedError + Send + Sync>);

impl CodedError for CallerError {
    fn codes(&self) -> (ExitCode, &'static str) {
        self.0.codes()
    }
}
