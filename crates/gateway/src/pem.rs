//! Reads certificates and private keys from PEM files.

use pbft_files::{Limit, read_text};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

const LIMIT: Limit = Limit { name: "a PEM file", bytes: 1 << 20 };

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
    let text = read_text(path, LIMIT).map_err(|error| PemError::new(path, error))?;
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if !certificates.is_empty() => Ok((text, certificates)),
        _ => Err(PemError::new(path, "expected certificates in PEM format, each starting with -----BEGIN CERTIFICATE-----")),
    }
}

/// Reads a file with a private key. Returns its text and the key.
pub fn read_key(path: &Path) -> Result<(String, PrivateKeyDer<'static>), PemError> {
    let text = read_text(path, LIMIT).map_err(|error| PemError::new(path, error))?;
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes());
    Ok((text, key.map_err(|_| PemError::new(path, "expected an unencrypted private key in PEM format"))?))
}
