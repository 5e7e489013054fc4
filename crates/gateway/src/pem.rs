//! Reads certificates, private keys and revocation lists from PEM files.

use pbft_os::read_bytes;
use pbft_text::{Limit, decode_text};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

const LIMIT: Limit = Limit { name: "a PEM file", bytes: 1 << 20 };
const REVOCATIONS_LIMIT: Limit = Limit { name: "a file of revocation lists", bytes: 16 << 20 };
/// The first byte of a revocation list in DER.
const DER_SEQUENCE: u8 = 0x30;
const LAYOUT: &str = "with its own lines for BEGIN and END, and nothing indented, quoted or cut off";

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

/// Reads a file with at least one certificate. Returns its text and the certificates.
pub fn read_certificates(path: &Path) -> Result<(String, Vec<CertificateDer<'static>>), PemError> {
    let text = read_pem(path)?;
    let certificates = parse_all(&text, "CERTIFICATE").map_err(|problem| PemError::new(path, problem))?;
    Ok((text, certificates))
}

/// Reads a file with a private key. Returns its text and the key.
pub fn read_key(path: &Path) -> Result<(String, PrivateKeyDer<'static>), PemError> {
    let text = read_pem(path)?;
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes());
    let expected = format!("expected an unencrypted private key in PEM format, {LAYOUT}; `openssl pkey -in FILE` decrypts one");
    Ok((text, key.map_err(|_| PemError::new(path, expected))?))
}

/// Reads a file with one revocation list in DER, or with several in PEM.
pub fn read_revocations(path: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, PemError> {
    let bytes = read_bytes(path, REVOCATIONS_LIMIT).map_err(|error| PemError::new(path, error))?;
    match decode_text(&bytes) {
        Ok(text) => parse_all(&text, "X509 CRL").map_err(|problem| PemError::new(path, problem)),
        Err(_) if bytes.first() == Some(&DER_SEQUENCE) => Ok(vec![bytes.into()]),
        Err(error) => Err(PemError::new(path, error)),
    }
}

fn read_pem(path: &Path) -> Result<String, PemError> {
    let bytes = read_bytes(path, LIMIT).map_err(|error| PemError::new(path, error))?;
    let advice = "If it is DER, convert it with `openssl x509` or `openssl pkey`, and -inform der";
    decode_text(&bytes).map_err(|error| PemError::new(path, format!("{error}. {advice}")))
}

/// Parses the blocks with this label, at least one. The library's errors are not shown, because they can quote a private key.
fn parse_all<T: PemObject>(text: &str, label: &str) -> Result<Vec<T>, String> {
    let begin = format!("-----BEGIN {label}-----");
    // The library skips a block that does not start its line, which would silently drop an authority or a revocation.
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let expected = lines.flat_map(|line| line.matches(&begin)).count();
    match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, _>>() {
        Ok(all) if !all.is_empty() && all.len() == expected => Ok(all),
        _ => Err(format!("expected PEM blocks that start with {begin}, each {LAYOUT}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n";

    fn read(bytes: impl AsRef<[u8]>) -> Result<Vec<Vec<u8>>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        let (_, certificates) = read_certificates(file.path()).map_err(|error| error.problem)?;
        Ok(certificates.iter().map(|certificate| certificate.to_vec()).collect())
    }

    #[test]
    fn certificates_are_read_as_editors_save_them() {
        let clean = BLOCK.repeat(2);
        for text in [
            format!("\u{feff}{clean}"),
            clean.replace('\n', "\r\n"),
            clean.replace('\n', "  \n"),
            clean.trim_end().to_owned(),
            format!("subject=CN = a\n# {}\n{clean}", BLOCK.replace('\n', "\n# ")),
        ] {
            assert_eq!(read(&text).unwrap(), [[1, 2, 3, 4, 5, 6]; 2], "{text:?}");
        }
    }

    #[test]
    fn no_block_is_skipped_silently() {
        for first in [&format!("  {BLOCK}"), &BLOCK.replace('\n', "\n> "), BLOCK.trim_end(), &BLOCK[..33]] {
            assert!(read(format!("{first}{BLOCK}")).unwrap_err().ends_with(LAYOUT), "{first:?}");
        }
        assert!(read(b"\x30\x82\x01\x00\xff").unwrap_err().contains("If it is DER"));
    }
}
