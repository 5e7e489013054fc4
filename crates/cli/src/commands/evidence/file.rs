//! The evidence file format: a cluster id and one proof. A third party needs only this file and the genesis to verify it.

use crate::failure::Failure;
use crate::files::write_failure;
use crate::testnet::make_folder;
use pbft_crypto::Digest;
use pbft_files::{Kind, Limit, ReadError, read_bytes};
use pbft_message::{Evidence, codec};
use std::path::{Path, PathBuf};

/// The first bytes of every evidence file.
const MAGIC: &[u8] = b"pbft evidence 1\n";

/// The first bytes of every version of the format.
const SIGNATURE: &[u8] = b"pbft evidence ";

const EVIDENCE: Kind = Kind { name: "an evidence file", private: false, replaces: Some(|start| start.starts_with(SIGNATURE)) };
/// The largest encoding, with room for the header.
const LIMIT: Limit = Limit { name: EVIDENCE.name, bytes: codec::MAX_ENCODED_BYTES as u64 + (1 << 20) };

/// Writes a proof to `ID.evidence` in `folder`, creating the folder if needed.
pub fn write_into(folder: &Path, cluster: Digest, evidence: &Evidence) -> Result<PathBuf, Failure> {
    make_folder(folder)?;
    let path = folder.join(format!("{}.evidence", evidence.id()));
    write(&path, cluster, evidence)?;
    Ok(path)
}

/// Writes a proof to `path`, unless that holds another kind of file.
pub fn write(path: &Path, cluster: Digest, evidence: &Evidence) -> Result<(), Failure> {
    EVIDENCE.write(path, &encode(cluster, evidence)).map_err(|error| write_failure(path, &error))
}

/// Encodes the contents of an evidence file.
pub fn encode(cluster: Digest, evidence: &Evidence) -> Vec<u8> {
    [MAGIC, &codec::encode(&(cluster, evidence))].concat()
}

/// Decodes the cluster id and the proof without verifying them.
pub fn decode(bytes: &[u8]) -> Result<(Digest, Evidence), String> {
    let truncated = || format!("it is truncated or damaged ({} bytes): copy or export it again", bytes.len());
    match bytes.strip_prefix(MAGIC) {
        Some(encoded) => codec::decode(encoded).map_err(|_| truncated()),
        None if MAGIC.starts_with(bytes) => Err(truncated()),
        None if is_converted(bytes) => Err("it was converted as text: copy it again in binary mode".to_owned()),
        None if bytes.starts_with(SIGNATURE) => Err("it has a newer format: use the version of pbft that wrote it".to_owned()),
        None => Err("the file header is missing".to_owned()),
    }
}

/// Whether the header gained CRLF, a byte order mark or UTF-16.
fn is_converted(bytes: &[u8]) -> bool {
    let start = bytes.iter().take(64).filter(|byte| byte.is_ascii() && !matches!(byte, 0 | b'\r'));
    start.take(MAGIC.len()).eq(MAGIC)
}

/// Reads an evidence file.
pub fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    read_bytes(path, LIMIT)
}
