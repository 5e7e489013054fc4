//! Reads certificates, private keys and revocation lists from PEM files, however they were pasted.

use pbft_files::{Limit, decode_text, read_bytes};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

const LIMIT: Limit = Limit { name: "a PEM file", bytes: 1 << 20 };
const REVOCATIONS_LIMIT: Limit = Limit { name: "a file of revocation lists", bytes: 16 << 20 };
/// The first byte of any certificate, key or list in DER.
const DER_SEQUENCE: u8 = 0x30;

/// A certificate or key file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct PemError {
    path: PathBuf,
    problem: String,
}

impl PemError {
    pub(crate) fn new(path: &Path, problem: impl ToString) -> Self {
        Self { path: path.to_owned(), problem: problem.to_string() }
    }
}

/// Reads a file with at least one certificate. Returns its tidied text and the certificates.
pub fn read_certificates(path: &Path) -> Result<(String, Vec<CertificateDer<'static>>), PemError> {
    let text = read_pem(path)?;
    let expected = "expected certificates in PEM format, each starting with -----BEGIN CERTIFICATE-----";
    parse_all(&text).map(|certificates| (text, certificates)).ok_or_else(|| PemError::new(path, expected))
}

/// Reads a file with a private key. Returns its tidied text and the key.
pub fn read_key(path: &Path) -> Result<(String, PrivateKeyDer<'static>), PemError> {
    let text = read_pem(path)?;
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes());
    let expected = "expected an unencrypted private key in PEM format; `openssl pkey -in FILE` decrypts one";
    Ok((text, key.map_err(|_| PemError::new(path, expected))?))
}

/// Reads a file with one revocation list in DER, or with several in PEM.
pub fn read_revocations(path: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, PemError> {
    let bytes = read_bytes(path, REVOCATIONS_LIMIT).map_err(|error| PemError::new(path, error))?;
    let from_pem = decode_text(&bytes).ok().and_then(|text| parse_all(&tidy(&text)?));
    let lists = from_pem.or_else(|| (bytes.first() == Some(&DER_SEQUENCE)).then(|| vec![bytes.into()]));
    lists.ok_or_else(|| PemError::new(path, "expected a revocation list in DER, or lists that start with -----BEGIN X509 CRL-----"))
}

fn read_pem(path: &Path) -> Result<String, PemError> {
    let bytes = read_bytes(path, LIMIT).map_err(|error| PemError::new(path, error))?;
    let text = decode_text(&bytes).map_err(|error| match bytes.first() {
        Some(&DER_SEQUENCE) => {
            PemError::new(path, "it is DER, not PEM: convert it with `openssl x509` or `openssl pkey`, and -inform der")
        }
        _ => PemError::new(path, error),
    })?;
    tidy(&text).ok_or_else(|| PemError::new(path, "a -----BEGIN line has no -----END line: copy the whole block again"))
}

fn parse_all<T: PemObject>(text: &str) -> Option<Vec<T>> {
    T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, _>>().ok().filter(|all| !all.is_empty())
}

/// Rewrites the blocks in the strict form, or returns `None` if one is cut off. Pasting indents or quotes lines, joins them, and
/// escapes their ends. A block may also be commented out.
fn tidy(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.split(['\r', '\n']).filter(|line| !line.trim_start().starts_with('#')).collect();
    let text = lines.join("\n").replace("\\r", "").replace("\\n", "\n");
    let block = |section: &str| {
        let (label, rest) = section.split_once("-----")?;
        let (body, _) = rest.split_once("-----END ")?;
        let body: String = body.chars().filter(|character| !character.is_whitespace() && *character != '>').collect();
        Some(format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"))
    };
    text.split("-----BEGIN ").skip(1).map(block).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_blocks_are_read_and_a_cut_one_is_refused() {
        let block = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: String| {
            std::fs::write(file.path(), text).unwrap();
            read_certificates(file.path()).map(|(_, all)| all.iter().map(|one| one.to_vec()).collect::<Vec<_>>())
        };
        for line_end in ["\n", "\r\n", "\r", " \n\t  ", "\n\u{a0}", "\n> ", " ", "", "\\n", "\\r\\n"] {
            let pasted = format!("\u{feff}subject=CN = a\n\"{}\"", block.repeat(2).replace('\n', line_end));
            assert_eq!(read(pasted).unwrap(), [[1, 2, 3, 4, 5, 6]; 2], "{line_end:?}");
        }
        assert_eq!(read(format!("# {}\n{block}", block.replace('\n', "\n# "))).unwrap().len(), 1);
        std::fs::write(file.path(), b"\x30\x82\x01\x00\xff").unwrap();
        assert!(read_key(file.path()).unwrap_err().problem.starts_with("it is DER"));
        let error = read(format!("{}{block}", &block[..35])).unwrap_err();
        assert_eq!(error.problem, "a -----BEGIN line has no -----END line: copy the whole block again");
    }
}
