//! Gives a library's error the codes that `docs/reference/errors.md` promises to scripts.

use crate::exit::ExitCode;
use crate::paths::PathError;
use std::io::ErrorKind;

/// An error that can end a command.
pub trait CodedError: std::error::Error {
    /// The process's exit code, and the stable name of the error in JSON output.
    fn codes(&self) -> (ExitCode, &'static str);
}

impl CodedError for PathError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Write { error, .. } if error.kind() == ErrorKind::AlreadyExists => (ExitCode::Io, "Exists"),
            _ => (ExitCode::Io, "Io"),
        }
    }
}
