//! Adds the ECDSA signatures that `ring` cannot verify: those on P-521, and those with SHA-512.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use pbft_network::tls_provider;
use ring::digest::{Algorithm, SHA256, SHA384, SHA512, digest};
use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::alg_id::{ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};
use std::sync::LazyLock;

type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// TLS 1.3 uses only the first, whereas in TLS 1.2 the scheme leaves the curve open.
static WITH_SHA512: Algorithms = &[
    &Ecdsa { curve: Curve::P521, hash: &SHA512, id: ECDSA_SHA512 },
    &Ecdsa { curve: Curve::P384, hash: &SHA512, id: ECDSA_SHA512 },
    &Ecdsa { curve: Curve::P256, hash: &SHA512, id: ECDSA_SHA512 },
];
static ONLY_IN_CERTIFICATES: Algorithms = &[
    &Ecdsa { curve: Curve::P521, hash: &SHA256, id: ECDSA_SHA256 },
    &Ecdsa { curve: Curve::P521, hash: &SHA384, id: ECDSA_SHA384 },
];

static SUPPORTED: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let WebPkiSupportedAlgorithms { all, mapping } = tls_provider().signature_verification_algorithms;
    WebPkiSupportedAlgorithms {
        all: [all, WITH_SHA512, ONLY_IN_CERTIFICATES].concat().leak(),
        mapping: [mapping, &[(SignatureScheme::ECDSA_NISTP521_SHA512, WITH_SHA512)]].concat().leak(),
    }
});

/// `ring`'s provider, with the additional signatures.
pub fn provider() -> CryptoProvider {
    CryptoProvider { signature_verification_algorithms: *SUPPORTED, ..tls_provider() }
}

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    hash: &'static Algorithm,
    id: AlgorithmIdentifier,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = digest(self.hash, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(public_key)
                    .and_then(|key| key.verify_prehash(hash.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?))
            };
        }
        let verdict = match self.curve {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        verdict.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => ECDSA_P256,
            Curve::P384 => ECDSA_P384,
            Curve::P521 => ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}
