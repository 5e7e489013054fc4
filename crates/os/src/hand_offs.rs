//! The file in which a home keeps its hand-offs, and in which they are passed to others.

use super::chain::{Chain, HandOff};
use crate::codec;
use pbft_files::{Kind, Limit, ReadError, read_bytes};
use std::io;
use std::path::Path;

const MAGIC: &[u8] = b"pbft hand-offs 1\n";
const KIND: Kind = Kind { name: "a hand-offs file", private: false, replaces: Some(|start| start.starts_with(MAGIC)) };
const LIMIT: Limit = Limit { name: KIND.name, bytes: codec::MAX_ENCODED_BYTES as u64 };

impl Chain {
    /// The name of the file in a home.
    pub const FILE: &str = "hand-offs";

    /// Extends the chain by the hand-offs in a file. A missing file holds none.
    pub fn extend_from_file(&self, path: &Path) -> Result<Self, ReadError> {
        let bytes = match read_bytes(path, LIMIT) {
            Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(self.clone()),
            bytes => bytes?,
        };
        let invalid = |problem: &str| ReadError::Invalid(format!("{problem}; delete it, or replace it with pbft member export"));
        let hand_offs: Option<Vec<HandOff>> = bytes.strip_prefix(MAGIC).and_then(|encoded| codec::decode(encoded).ok());
        let hand_offs = hand_offs.ok_or_else(|| invalid("it is not a hand-offs file, or is damaged or was converted as text"))?;
        self.extend(&hand_offs).map_err(|error| invalid(&error.to_string()))
    }

    /// Writes the hand-offs to a file, atomically. A file of another kind is not replaced.
    pub fn write_file(&self, path: &Path) -> io::Result<()> {
        KIND.write(path, &[MAGIC, &codec::encode(&self.hand_offs())].concat())
    }
}
