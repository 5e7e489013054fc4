//! The evidence file format: a cluster id and one proof. A third party needs only this file and the genesis to verify it.

use crate::failure::Failure;
use crate::testnet::make_folder;
use pbft_crypto::Digest;
use pbft_message::{Evidence, codec};
use std::fs;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The first bytes of every evidence file.
const MAGIC: &[u8] = b"pbft evidence 1\n";

/// Read limit: one byte more than the largest valid file.
const MAX_FILE_BYTES: u64 = codec::MAX_ENCODED_BYTES as u64 + MAGIC.len() as u64 + 1;

/// Writes a proof to `ID.evidence` in `folder`, creating the folder if needed.
pub fn write_into(folder: &Path, cluster: Digest, evidence: &Evidence) -> Result<PathBuf, Failure> {
    make_folder(folder)?;
    let path = folder.join(format!("{}.evidence", evidence.id()));
    write(&path, cluster, evidence)?;
    Ok(path)
}

/// Writes a proof to `path`.
pub fn write(path: &Path, cluster: Digest, evidence: &Evidence) -> Result<(), Failure> {
    fs::write(path, encode(cluster, evidence)).map_err(|error| Failure::io(format!("cannot write {}: {error}", path.display())))
}

/// Encodes the contents of an evidence file.
pub fn encode(cluster: Digest, evidence: &Evidence) -> Vec<u8> {
    [MAGIC, &codec::encode(&(cluster, evidence))].concat()
}

/// Decodes the cluster id and the proof without verifying them.
pub fn decode(bytes: &[u8]) -> Result<(Digest, Evidence), String> {
    let encoded = bytes.strip_prefix(MAGIC).ok_or("the file header is missing")?;
    codec::decode(encoded).map_err(|error| error.to_string())
}

/// Reads at most [`MAX_FILE_BYTES`] of a file.
pub fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    read.map_err(|error| Failure::io(format!("cannot read {}: {error}", path.display())))?;
    Ok(bytes)
}
