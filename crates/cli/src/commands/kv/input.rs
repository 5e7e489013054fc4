//! Reads keys, values and transactions from arguments, files and standard input.

use super::errors::usage;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_text::{Limit, ReadError, decode_text};
use std::path::Path;

/// The largest value, and the largest request, that any genesis allows.
const VALUE_LIMIT: Limit = Limit { name: "a value or an operation in any cluster", bytes: 8 << 20 };
/// Allows for the largest request, with its data in base64.
const TEXT_LIMIT: Limit = Limit { name: "a request as text", bytes: 32 << 20 };

/// The bytes of an argument, decoded from base64 if requested. `name` is used in the error message.
pub fn bytes(name: &str, text: &str, is_base64: bool) -> Result<Vec<u8>, Failure> {
    if !is_base64 {
        return Ok(text.as_bytes().to_vec());
    }
    BASE64.decode(text).map_err(|error| usage(format!("{name} is not valid base64: {error}")))
}

/// The bytes of a value; `-` reads them from standard input.
pub(super) fn value_bytes(text: &str, is_base64: bool) -> Result<Vec<u8>, Failure> {
    if text == "-" { read_bytes_from_stdin(is_base64) } else { bytes("VALUE", text, is_base64) }
}

/// The bytes on standard input, decoded from base64 if requested.
pub fn read_bytes_from_stdin(is_base64: bool) -> Result<Vec<u8>, Failure> {
    let stdin = Path::new("-");
    if !is_base64 {
        return read_input(stdin, VALUE_LIMIT).map_err(|error| input_failure(stdin, &error));
    }
    // `base64` wraps its output.
    bytes("standard input", &read_text(stdin)?.split_whitespace().collect::<String>(), true)
}

/// Reads a text file, or standard input if `path` is `-`.
pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    read_input(path, TEXT_LIMIT).and_then(|bytes| decode_text(&bytes)).map_err(|error| input_failure(path, &error))
}

pub fn input_failure(path: &Path, error: &ReadError) -> Failure {
    let message = format!("{}: {error}", input_name(path));
    match error {
        ReadError::Io(_) => Failure::io(message),
        ReadError::TooLarge(_) => Failure::new(ExitCode::Refused, "TooLarge", message),
        ReadError::Invalid(_) => usage(message),
    }
}
