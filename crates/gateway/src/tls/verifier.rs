//! Verifies client certificates.
//!
//! The handshake also lets a wrongly issued certificate pass, so that its client can be told the remedy. Only
//! [`Verifier::check`], after the handshake, authenticates a client.

use super::advice::{issuing_mistake, verifier_error};
use crate::pem::{PemError, read_certificates, read_revocations};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use x509_cert::Certificate;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc5280::{ID_CE_CRL_NUMBER, ID_KP_CLIENT_AUTH};
use x509_cert::ext::pkix::ExtendedKeyUsage;

#[derive(Debug)]
pub struct Verifier {
    strict: Arc<dyn ClientCertVerifier>,
    /// The authorities that may act as clients themselves. With revocation lists none may, because no list is consulted for them.
    pinned: Vec<CertificateDer<'static>>,
}

impl Verifier {
    pub fn load(authorities: &Path, revocations: Option<&Path>, provider: Arc<CryptoProvider>) -> Result<Self, PemError> {
        let ((_, trusted), mut roots) = (read_certificates(authorities)?, RootCertStore::empty());
        for authority in &trusted {
            roots.add(authority.clone()).map_err(|error| PemError::new(authorities, error))?;
        }
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        let Some(path) = revocations else {
            return Ok(Self { strict: builder.build().map_err(|error| PemError::new(authorities, error))?, pinned: trusted });
        };
        let mut lists = read_revocations(path)?;
        // The verifier consults only an authority's first list, and people append a new one to the file.
        lists.sort_by_cached_key(|list| recency(list));
        lists.reverse();
        // An authority without a list has revoked nothing.
        let strict = builder.with_crls(lists).allow_unknown_revocation_status().build().map_err(|error| {
            PemError::new(path, format!("{error}: a list must be of version 2, which `openssl ca` writes if crlnumber is set"))
        })?;
        Ok(Self { strict, pinned: Vec::new() })
    }

    /// Checks that a trusted authority has issued the certificate to a client, or that it is itself one of the trusted ones.
    pub fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match self.strict.verify_client_cert(certificate, intermediates, now) {
            Err(error) if verifier_error(&error) == Some(&webpki::Error::CaUsedAsEndEntity) && self.is_pinned(certificate, now) => {
                Ok(())
            }
            verdict => verdict.map(drop),
        }
    }

    fn is_pinned(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
        let is_for_clients_now = |parsed: Certificate| {
            let (fields, validity) = (parsed.tbs_certificate(), parsed.tbs_certificate().validity());
            let [first, last] = [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
            let usage = fields.get_extension::<ExtendedKeyUsage>();
            (first..=last).contains(&now.as_secs())
                && usage.is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.0.contains(&ID_KP_CLIENT_AUTH)))
        };
        self.pinned.contains(certificate) && Certificate::from_der(certificate).is_ok_and(is_for_clients_now)
    }
}

/// A value that grows from each list of an authority to its next: the time of issue, and then the list's number.
fn recency(list: &[u8]) -> Option<(Duration, Vec<u8>)> {
    let list: CertificateList = CertificateList::from_der(list).ok()?;
    let number = list.tbs_cert_list.crl_extensions.iter().flatten().find(|extension| extension.extn_id == ID_CE_CRL_NUMBER);
    // In DER the length comes first, so the bytes sort as the numbers do.
    Some((
        list.tbs_cert_list.this_update.to_unix_duration(),
        number.map(|number| number.extn_value.as_bytes().to_vec()).unwrap_or_default(),
    ))
}

/// The key of a version 1 certificate cannot be read, and [`Verifier::check`] refuses it for the same reason.
fn pass_version_1(error: Error) -> Result<HandshakeSignatureValid, Error> {
    let is_version_1 = verifier_error(&error) == Some(&webpki::Error::UnsupportedCertVersion);
    if is_version_1 { Ok(HandshakeSignatureValid::assertion()) } else { Err(error) }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.strict.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.check(certificate, intermediates, now) {
            Err(error) if issuing_mistake(&error).is_none() => Err(error),
            _ => Ok(ClientCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.strict.verify_tls12_signature(message, certificate, signature).or_else(pass_version_1)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.strict.verify_tls13_signature(message, certificate, signature).or_else(pass_version_1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}
