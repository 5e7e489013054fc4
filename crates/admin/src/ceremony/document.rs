//! Recognises the ceremony's TOML documents, and names the file that has a mistake.

use crate::ceremony::codes::CONFIGURATION;
use pbft_os::{CodedError, ExitCode, read_toml};
use pbft_text::{Limit, ReadError, parse_toml};
use std::path::{Path, PathBuf};
use toml::Table;

/// A file that is unreadable or has a mistake.
#[derive(Debug, thiserror::Error)]
#[error("{}: {error}", path.display())]
pub struct InvalidFile<E> {
    /// The file.
    pub path: PathBuf,
    /// The cause.
    pub error: E,
}

impl<E> InvalidFile<E> {
    /// Attributes `error` to the file at `path`.
    pub fn new(path: &Path, error: E) -> Self {
        Self { path: path.to_owned(), error }
    }
}

impl<E: std::error::Error> CodedError for InvalidFile<E> {
    fn codes(&self) -> (ExitCode, &'static str) {
        CONFIGURATION
    }
}

/// The reason why a document's format is not understood.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The text is not TOML.
    #[error("{0}. If mail has quoted or wrapped it, ask for it as an attachment")]
    Syntax(ReadError),
    /// The document has this unknown format number.
    #[error("it has format {0}: use the pbft that wrote it")]
    Unknown(i64),
}

/// Reads the `config.toml` in a directory, with any settings that it has.
pub(crate) fn read_config(directory: &Path) -> Result<Table, InvalidFile<ReadError>> {
    let path = directory.join("config.toml");
    read_toml(&path, Limit::CONFIG).map_err(|error| InvalidFile::new(&path, error))
}

/// Whether a document has the setting that marks its kind. Fails if that names another format than `expected`.
pub(crate) fn has_format(text: &str, setting: &str, expected: u32) -> Result<bool, FormatError> {
    // Any other file may be a secret key, which a parser's message would quote.
    if !text.contains(setting) {
        return Ok(false);
    }
    let document: Table = parse_toml(text).map_err(FormatError::Syntax)?;
    match document.get(setting).and_then(toml::Value::as_integer) {
        Some(format) if format != i64::from(expected) => Err(FormatError::Unknown(format)),
        format => Ok(format.is_some()),
    }
}
