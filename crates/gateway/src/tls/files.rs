//! Loads the files of a TLS listener.

use super::verifier::Verifier;
use super::{advice, algorithms};
use crate::pem::{PemError, read_certificates, read_key};
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{DEFAULT_VERSIONS, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;
use x509_cert::Certificate;
use x509_cert::der::Decode;

/// The PEM files of a TLS listener.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The gateway's certificate, followed by any intermediate ones.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// If set, every client must present a certificate that one of these authorities has signed.
    pub client_authorities: Option<PathBuf>,
}

/// The contents of the files.
#[derive(Clone)]
pub struct Loaded {
    pub acceptor: TlsAcceptor,
    /// `None` if clients need no certificate.
    pub verifier: Option<Arc<Verifier>>,
}

impl TlsFiles {
    pub(super) fn load(&self, revocations: Option<&Path>, requires_1_3: bool) -> Result<Loaded, PemError> {
        let ((_, chain), (_, key)) = (read_certificates(&self.certificate)?, read_key(&self.key)?);
        if chain.first().is_some_and(|own| has_expired(own)) {
            let file = self.certificate.display();
            tracing::warn!(event = "certificate_expired", %file, "the gateway's certificate has expired, so clients will refuse it");
        }
        let provider = Arc::new(algorithms::provider());
        let verifier = match (&self.client_authorities, revocations) {
            (Some(authorities), _) => Some(Arc::new(Verifier::load(authorities, revocations, provider.clone())?)),
            (None, Some(path)) => return Err(PemError::new(path, "revocation lists need the clients' authorities too")),
            (None, None) => None,
        };
        let in_handshake: Arc<dyn ClientCertVerifier> = match &verifier {
            Some(verifier) => verifier.clone(),
            None => WebPkiClientVerifier::no_client_auth(),
        };
        if provider.key_provider.load_private_key(key.clone_key()).is_err() {
            let usable = "the gateway's key must be RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519";
            return Err(PemError::new(&self.key, usable));
        }
        let versions = if requires_1_3 { &[&TLS13] } else { DEFAULT_VERSIONS };
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .and_then(|builder| builder.with_client_cert_verifier(in_handshake).with_single_cert(chain, key))
            .map_err(|error| {
                let problem = format!("cannot be used with {}: {}", self.key.display(), advice::describe(&error));
                PemError::new(&self.certificate, problem)
            })?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Loaded { acceptor: Arc::new(config).into(), verifier })
    }
}

fn has_expired(certificate: &[u8]) -> bool {
    let end = |parsed: Certificate| parsed.tbs_certificate().validity().not_after.to_unix_duration().as_secs();
    Certificate::from_der(certificate).is_ok_and(|parsed| end(parsed) < UnixTime::now().as_secs())
}
