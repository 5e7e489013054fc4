//! Reads the input that a command line names: a file, or standard input.

use crate::{read_bytes, read_stream};
use pbft_text::{Limit, ReadError};
use std::io;
use std::path::Path;

/// Reads a file, or standard input if `path` is `-`.
pub fn read_input(path: &Path, limit: Limit) -> Result<Vec<u8>, ReadError> {
    if is_stdin(path) { read_stream(io::stdin().lock(), limit) } else { read_bytes(path, limit) }
}

/// The name of an input in messages.
pub fn input_name(path: &Path) -> String {
    if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}
