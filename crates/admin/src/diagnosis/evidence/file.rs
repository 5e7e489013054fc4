//! The evidence file format: a cluster id, one proof and, after epoch 0, the hand-offs up to its epoch.
//! A third party needs only this file and the genesis to verify it.

use super::proof::Proof;
use pbft_crypto::Digest;
use pbft_message::{Chain, ChainError, Epoch, Evidence, Genesis, HandOff, Invalid, codec};
use pbft_os::paths::{PathError, make_folder, write_file};
use pbft_os::{Kind, is_stream, read_bytes};
use pbft_text::{Limit, ReadError, armor, decode_text};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The first bytes of a file with hand-offs.
const MAGIC_WITH_HAND_OFFS: &[u8] = b"pbft evidence 2\n";
/// The first bytes of a file from epoch 0.
const MAGIC: &[u8] = b"pbft evidence 1\n";

/// The first bytes of every version of the format.
const SIGNATURE: &[u8] = b"pbft evidence ";

/// The label of the text form, which wraps the binary one.
const LABEL: &str = "PBFT EVIDENCE";
const RECEIPT_MARKER: &str = "BEGIN PBFT RECEIPT";

/// The proof of an invalid batch holds that batch's keys and values.
const EVIDENCE: Kind = Kind {
    name: "an evidence file",
    private: true,
    replaces: Some(|start| start.starts_with(SIGNATURE) || start.starts_with(b"-----BEGIN PBFT EVIDENCE")),
};
/// The largest encoding, as text.
pub const LIMIT: Limit = Limit { name: EVIDENCE.name, bytes: codec::MAX_ENCODED_BYTES as u64 / 2 * 3 };

/// The unverified contents of an evidence file.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The id of the cluster that the file names.
    pub cluster: Digest,
    /// The signed messages.
    pub evidence: Evidence,
    /// The hand-offs from the genesis to the epoch of the evidence.
    pub hand_offs: Vec<HandOff>,
}

/// The reason why a file proves nothing.
#[derive(Debug, thiserror::Error)]
pub enum EvidenceError {
    /// The file begins like evidence, but does not decode.
    #[error("it is truncated or damaged ({bytes} bytes): copy or export it again")]
    Damaged {
        /// Its size.
        bytes: usize,
    },
    /// The header names no known version of the format.
    #[error(
        "it has a newer format, or was converted as text: use the version of pbft that wrote it, or copy it again in binary mode"
    )]
    UnknownFormat,
    /// The file does not begin like evidence.
    #[error("it has neither the file header nor an intact -----BEGIN {LABEL}----- block: ask for an attachment")]
    NoHeader,
    /// The file names another cluster.
    #[error("the evidence is for cluster {found}, but the genesis is for cluster {expected}")]
    OtherCluster {
        /// The id in the file.
        found: Digest,
        /// The id of the genesis.
        expected: Digest,
    },
    /// The hand-offs do not follow from the genesis.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The signed messages prove no offence.
    #[error(transparent)]
    Invalid(#[from] Invalid),
}

impl Contents {
    /// Verifies the evidence with nothing but the cluster's genesis.
    pub fn verify(self, genesis: Arc<Genesis>) -> Result<Proof, EvidenceError> {
        let expected = genesis.cluster_id();
        if self.cluster != expected {
            return Err(EvidenceError::OtherCluster { found: self.cluster, expected });
        }
        let chain = Chain::new(genesis).extend(&self.hand_offs)?;
        Ok(Proof::verify(&chain, chain.epoch(), self.evidence)?)
    }
}

/// Writes a proof to `ID.evidence` in `folder`, creating the folder if needed.
pub fn write_into(folder: &Path, proof: &Proof) -> Result<PathBuf, PathError> {
    make_folder(folder)?;
    let path = folder.join(format!("{}.evidence", proof.evidence.id()));
    write_file(EVIDENCE, &path, encode_proof(proof))?;
    Ok(path)
}

/// Writes a proof to `path`, unless that holds anything else.
pub fn write(path: &Path, proof: &Proof) -> Result<(), PathError> {
    check_replaceable(path, proof)?;
    write_file(EVIDENCE, path, encode_proof(proof))
}

/// Like [`write()`], in the text form.
pub fn write_text(path: &Path, proof: &Proof) -> Result<(), PathError> {
    check_replaceable(path, proof)?;
    write_file(EVIDENCE, path, to_text(proof))
}

/// A file may be the last copy of another proof.
fn check_replaceable(path: &Path, proof: &Proof) -> Result<(), PathError> {
    let has_contents = !is_stream(path) && path.metadata().is_ok_and(|metadata| metadata.len() > 0);
    if has_contents && read(path).is_none_or(|held| held.evidence.id() != proof.evidence.id()) {
        let problem = "it exists and does not hold this proof, so it was left unchanged; choose another name";
        return Err(PathError::write(path, io::Error::new(ErrorKind::AlreadyExists, problem)));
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

/// Decodes the binary form without verifying it.
pub fn decode(bytes: &[u8]) -> Result<Contents, EvidenceError> {
    let damaged = EvidenceError::Damaged { bytes: bytes.len() };
    if let Some(encoded) = bytes.strip_prefix(MAGIC_WITH_HAND_OFFS) {
        let (cluster, evidence, hand_offs) = codec::decode(encoded).map_err(|_| damaged)?;
        return Ok(Contents { cluster, evidence, hand_offs });
    }
    match bytes.strip_prefix(MAGIC) {
        Some(encoded) => {
            let (cluster, evidence) = codec::decode(encoded).map_err(|_| damaged)?;
            Ok(Contents { cluster, evidence, hand_offs: Vec::new() })
        }
        None if MAGIC.starts_with(bytes) => Err(damaged),
        None if bytes.starts_with(SIGNATURE) => Err(EvidenceError::UnknownFormat),
        None => Err(EvidenceError::NoHeader),
    }
}

/// Whether a file seems to hold evidence, in either form, and no receipt.
pub fn is_evidence(bytes: &[u8]) -> bool {
    let is_text_form = |text: String| text.contains(&format!("BEGIN {LABEL}")) && !text.contains(RECEIPT_MARKER);
    bytes.starts_with(SIGNATURE) || decode_text(bytes).is_ok_and(is_text_form)
}

/// The valid proofs among the files in `folder`.
pub fn read_folder(folder: &Path, known: &Chain) -> Vec<Proof> {
    let verify = |Contents { evidence, hand_offs, .. }| {
        let chain = known.extend(&hand_offs).ok()?;
        Proof::verify(&chain, Epoch(hand_offs.len() as u64), evidence).ok()
    };
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.is_file()).filter_map(|path| verify(read(&path)?)).collect()
}

/// `None` unless the file is readable, and holds evidence in either form.
fn read(path: &Path) -> Option<Contents> {
    let bytes = read_bytes(path, LIMIT).and_then(binary_form).ok()?;
    decode(&bytes).ok()
}

/// Converts a file in either form to the binary one.
pub fn binary_form(bytes: Vec<u8>) -> Result<Vec<u8>, ReadError> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::{Authenticator, PrePrepare, ReplicaEntry, ReplicaId, SequenceNumber, Signed, Signer, View};
    use pbft_samples::first_genesis;

    fn key(number: u8) -> SecretKey {
        SecretKey::from_seed(&[number; 32])
    }

    fn genesis(name: &str) -> Genesis {
        let replica = |number: u8| ReplicaEntry { signing_key: key(number).public(), transport_key: key(number | 128).public() };
        first_genesis(name, (1..=4).map(replica).collect())
    }

    fn pre_prepare(digest: u8) -> Signed<PrePrepare> {
        let authenticator = Authenticator::new(Arc::new(genesis("a")));
        let signer = Signer::new(ReplicaId(1), *authenticator.domain(), key(2));
        let digest = Digest::from_bytes([digest; 32]);
        let body = PrePrepare { view: View(5), sequence: SequenceNumber(9), digest, replica: ReplicaId(1) };
        signer.sign(body).into_inner()
    }

    fn file_of(cluster: &str, digests: [u8; 2]) -> Vec<u8> {
        let [one, other] = digests.map(pre_prepare);
        encode(genesis(cluster).cluster_id(), &Evidence::PrePrepares(one, other), &[])
    }

    fn verify(cluster: &str, bytes: &[u8]) -> Result<Proof, EvidenceError> {
        decode(bytes)?.verify(Arc::new(genesis(cluster)))
    }

    #[test]
    fn r17_evidence_is_verified_with_the_genesis_alone() {
        let proof = verify("a", &file_of("a", [1, 2])).unwrap();
        let expected = "replica 1 signed two pre-prepares with different digests, for view 5, sequence number 9";
        assert_eq!(proof.describe(&crate::ceremony::Names::default()), expected);
        assert_eq!(proof.accused_key(), Some(key(2).public()));

        let [a, b] = ["a", "b"].map(|name| genesis(name).cluster_id());
        let other_cluster = verify("b", &file_of("a", [1, 2])).unwrap_err();
        assert_eq!(other_cluster.to_string(), format!("the evidence is for cluster {a}, but the genesis is for cluster {b}"));
        let relabelled = verify("b", &file_of("b", [1, 2])).unwrap_err();
        assert!(relabelled.to_string().contains("signature"), "{relabelled}");
        assert!(matches!(verify("a", &file_of("a", [1, 1])), Err(EvidenceError::Invalid(_))));
    }

    #[test]
    fn a_file_that_does_not_decode_names_the_cause() {
        let whole = file_of("a", [1, 2]);
        for length in 0..whole.len() {
            assert!(matches!(decode(&whole[..length]), Err(EvidenceError::Damaged { bytes }) if bytes == length));
        }
        assert!(matches!(decode(b"pbft evidence 1\r\n"), Err(EvidenceError::UnknownFormat)));
        assert!(matches!(decode(b"pbft evidence 3\n"), Err(EvidenceError::UnknownFormat)));
        assert!(matches!(decode(b"a letter"), Err(EvidenceError::NoHeader)));
    }
}
