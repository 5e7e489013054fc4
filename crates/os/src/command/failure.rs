//! The error type shared by all commands.

use crate::{CodedError, ExitCode};

/// A failed command's exit code, error code and message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The exit code.
    pub exit: ExitCode,
    /// Stable identifier used in JSON output.
    pub code: &'static str,
    /// The problem, its location and the suggested fix.
    pub message: String,
}

impl Failure {
    pub fn new(exit: ExitCode, code: &'static str, message: impl ToString) -> Self {
        Self { exit, code, message: message.to_string() }
    }

    pub fn io(message: impl ToString) -> Self {
        Self::new(ExitCode::Io, "Io", message)
    }

    pub fn configuration(message: impl ToString) -> Self {
        Self::new(ExitCode::Configuration, "Configuration", message)
    }
}

impl<E: CodedError> From<E> for Failure {
    fn from(error: E) -> Self {
        let (exit, code) = error.codes();
        Self::new(exit, code, error)
    }
}
