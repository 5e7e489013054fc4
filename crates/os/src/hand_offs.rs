//! The file in which a home keeps its hand-offs, and in which they are passed to others.

use crate::{Kind, read_bytes};
use pbft_message::{Chain, HandOff, codec};
use pbft_text::{Limit, ReadError};
use std::io;
use std::path::Path;

const MAGIC: &[u8] = b"pbft hand-offs 1\n";
const KIND: Kind = Kind { name: "a hand-offs file", private: false, replaces: Some(|start| start.starts_with(MAGIC)) };
const LIMIT: Limit = Limit { name: KIND.name, bytes: codec::MAX_ENCODED_BYTES as u64 };

/// The name of the file in a home.
pub const FILE: &str = "hand-offs";

/// Extends a chain by the hand-offs in a file. A missing file holds none.
pub fn read(chain: &Chain, path: &Path) -> Result<Chain, ReadError> {
    let bytes = match read_bytes(path, LIMIT) {
        Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(chain.clone()),
        bytes => bytes?,
    };
    let invalid = |problem: &str| ReadError::Invalid(format!("{problem}; delete it, or replace it with pbft member export"));
    let hand_offs: Option<Vec<HandOff>> = bytes.strip_prefix(MAGIC).and_then(|encoded| codec::decode(encoded).ok());
    let hand_offs = hand_offs.ok_or_else(|| invalid("it is not a hand-offs file, or is damaged or was converted as text"))?;
    chain.extend(&hand_offs).map_err(|error| invalid(&error.to_string()))
}

/// Writes the hand-offs to a file, atomically. A file of another kind is not replaced.
pub fn write(chain: &Chain, path: &Path) -> io::Result<()> {
    KIND.write(path, &[MAGIC, &codec::encode(&chain.hand_offs())].concat())
}
