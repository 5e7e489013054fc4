//! The evidence file format: a cluster id, one proof and, after epoch 0, the hand-offs up to its epoch.
//! A third party needs only this file and the genesis to verify it.

use super::Proof;
use pbft_command::failure::Failure;
use pbft_command::input::read_input;
use pbft_crypto::Digest;
use pbft_files::paths::make_folder;
use pbft_files::paths::{PathError, write_file};
use pbft_files::{Kind, Limit, ReadError, armor, decode_text, is_stream};
use pbft_message::{Evidence, HandOff, codec};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The first bytes of a file with hand-offs.
const MAGIC_WITH_HAND_OFFS: &[u8] = b"pbft evidence 2\n";
/// The first bytes of a file from epoch 0.
const MAGIC: &[u8] = b"pbft evidence 1\n";

/// The first bytes of every version of the format.
const SIGNATURE: &[u8] = b"pbft evidence ";

/// The label of the text form, which wraps the binary one.
const LABEL: &str = "PBFT EVIDENCE";
const RECEIPT_MARKER: &str = "BEGIN PBFT RECEIPT";

const UNKNOWN_FORMAT: &str =
    "it has a newer format, or was converted as text: use the version of pbft that wrote it, or copy it again in binary mode";

/// The proof of an invalid batch holds that batch's keys and values.
const EVIDENCE: Kind = Kind {
    name: "an evidence file",
    private: true,
    replaces: Some(|start| start.starts_with(SIGNATURE) || start.starts_with(b"-----BEGIN PBFT EVIDENCE")),
};
/// The largest encoding, as text.
const LIMIT: Limit = Limit { name: EVIDENCE.name, bytes: codec::MAX_ENCODED_BYTES as u64 / 2 * 3 };

/// Writes a proof to `ID.evidence` in `folder`, creating the folder if needed.
pub fn write_into(folder: &Path, proof: &Proof) -> Result<PathBuf, Failure> {
    make_folder(folder)?;
    let path = folder.join(format!("{}.evidence", proof.evidence.id()));
    write_file(EVIDENCE, &path, encode_proof(proof))?;
    Ok(path)
}

/// Writes a proof to `path`, unless that holds anything else.
pub fn write(path: &Path, proof: &Proof) -> Result<(), Failure> {
    check_replaceable(path, proof)?;
    Ok(write_file(EVIDENCE, path, encode_proof(proof))?)
}

/// Like [`write()`], in the text form.
pub fn write_text(path: &Path, proof: &Proof) -> Result<(), Failure> {
    check_replaceable(path, proof)?;
    Ok(write_file(EVIDENCE, path, to_text(proof))?)
}

/// A file may be the last copy of another proof.
fn check_replaceable(path: &Path, proof: &Proof) -> Result<(), Failure> {
    let has_contents = !is_stream(path) && path.metadata().is_ok_and(|metadata| metadata.len() > 0);
    let held = || Some(decode(&read(path).ok()?).ok()?.1);
    if has_contents && held().is_none_or(|evidence| evidence.id() != proof.evidence.id()) {
        let problem = "it exists and does not hold this proof, so it was left unchanged; choose another name";
        return Err(PathError::write(path, io::Error::new(ErrorKind::AlreadyExists, problem)).into());
    }
    Ok(())
}

/// A proof as text that can be pasted and quoted.
fn to_text(proof: &Proof) -> String {
    armor::encode(LABEL, &encode_proof(proof))
}

fn encode_proof(proof: &Proof) -> Vec<u8> {
    encode(proof.chain.cluster_id(), &proof.evidence, proof.chain.hand_offs())
}

/// Encodes the contents of an evidence file.
pub fn encode(cluster: Digest, evidence: &Evidence, hand_offs: &[HandOff]) -> Vec<u8> {
    match hand_offs {
        [] => [MAGIC, &codec::encode(&(cluster, evidence))].concat(),
        _ => [MAGIC_WITH_HAND_OFFS, &codec::encode(&(cluster, evidence, hand_offs))].concat(),
    }
}

/// Decodes the cluster id, the proof and the hand-offs without verifying them.
pub fn decode(bytes: &[u8]) -> Result<(Digest, Evidence, Vec<HandOff>), String> {
    let truncated = || format!("it is truncated or damaged ({} bytes): copy or export it again", bytes.len());
    if let Some(encoded) = bytes.strip_prefix(MAGIC_WITH_HAND_OFFS) {
        return codec::decode(encoded).map_err(|_| truncated());
    }
    match bytes.strip_prefix(MAGIC) {
        Some(encoded) => codec::decode(encoded).map(|(cluster, evidence)| (cluster, evidence, Vec::new())).map_err(|_| truncated()),
        None if MAGIC.starts_with(bytes) => Err(truncated()),
        None if bytes.starts_with(SIGNATURE) => Err(UNKNOWN_FORMAT.to_owned()),
        None => Err(format!("it has neither the file header nor an intact -----BEGIN {LABEL}----- block: ask for an attachment")),
    }
}

/// Whether a file seems to hold evidence, in either form, and no receipt.
pub fn is_evidence(bytes: &[u8]) -> bool {
    let is_text_form = |text: String| text.contains(&format!("BEGIN {LABEL}")) && !text.contains(RECEIPT_MARKER);
    bytes.starts_with(SIGNATURE) || decode_text(bytes).is_ok_and(is_text_form)
}

/// Reads an evidence file or standard input in either form, and returns the binary one.
pub fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    let bytes = read_input(path, LIMIT)?;
    if bytes.starts_with(SIGNATURE) {
        return Ok(bytes);
    }
    let text = decode_text(&bytes)?;
    let mut blocks = armor::decode(LABEL, &text)?;
    blocks.dedup(); // a mail may quote the block that it sends
    if blocks.is_empty() && text.contains(RECEIPT_MARKER) {
        return Err(ReadError::Invalid("it is a receipt, so use `pbft receipt verify`".to_owned()));
    }
    if blocks.len() > 1 {
        return Err(ReadError::Invalid(format!("it holds {} proofs: save each in a file of its own", blocks.len())));
    }
    Ok(blocks.pop().unwrap_or(bytes))
}
