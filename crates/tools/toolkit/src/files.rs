//! Reads the inputs that commands name, and converts file errors to failures.

use crate::failure::Failure;
use pbft_files::{Limit, ReadError, read_bytes, read_stream};
use pbft_node::ExitCode;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Reads a file, or standard input if `path` is `-`.
pub fn read_input(path: &Path, limit: Limit) -> Result<Vec<u8>, ReadError> {
    if is_stdin(path) { read_stream(io::stdin().lock(), limit) } else { read_bytes(path, limit) }
}

/// The name of an input in messages.
pub fn input_name(path: &Path) -> String {
    if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() }
}

/// The failure for a file that cannot be written, or must not be replaced.
pub fn write_failure(path: &Path, error: &io::Error) -> Failure {
    let message = format!("cannot write {}: {error}", path.display());
    match error.kind() {
        ErrorKind::AlreadyExists => Failure::new(ExitCode::Io, "Exists", message),
        _ => Failure::io(message),
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}
