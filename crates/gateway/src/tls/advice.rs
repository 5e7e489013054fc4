//! Names the cause of a refused certificate, and the remedy.

use rustls::{CertRevocationListError, CertificateError, Error, InvalidMessage, OtherError};

const REISSUE: &str = "issue it again with `openssl x509 -req -extfile FILE`, where FILE has the line";

/// The cause and remedy for a fault in the way a certificate was issued. No TLS alert describes these well enough.
pub fn issuing_mistake(error: &Error) -> Option<String> {
    let Error::InvalidCertificate(cause) = error else { return None };
    Some(match (cause, verifier_error(error)) {
        (_, Some(webpki::Error::UnsupportedCertVersion)) => {
            format!("it is an X.509 version 1 certificate, which cannot state its purpose; {REISSUE} basicConstraints=CA:FALSE")
        }
        (_, Some(webpki::Error::CaUsedAsEndEntity)) => format!(
            "it is an authority's certificate (CA:TRUE), as `openssl req -x509` makes by default; {REISSUE} basicConstraints=CA:FALSE"
        ),
        (CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. }, _) => {
            format!("its extended key usage does not allow client authentication; {REISSUE} extendedKeyUsage=clientAuth")
        }
        (
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            _,
        ) => "its signature algorithm is weak or unknown; issue it again with RSA, ECDSA or Ed25519, and SHA-256 or better"
            .to_owned(),
        _ => return None,
    })
}

/// Describes any TLS error, with a remedy if there is a common one.
pub fn describe(error: &Error) -> String {
    let remedy = match error {
        Error::NoCertificatesPresented => "give the client a certificate and its key",
        Error::InconsistentKeys(_) => return "the key is not that of the file's first certificate".to_owned(),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => "the client may be using http:// instead of https://",
        Error::InvalidCertificate(CertificateError::BadSignature)
        | Error::InvalidCertRevocationList(CertRevocationListError::BadSignature) => {
            "another key than the trusted authority's has signed it or its revocation list; give each authority a name of its own"
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "add its authority to the trusted ones, or put the intermediate certificates after it in the client's file"
        }
        Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. } | CertificateError::Revoked,
        ) => "issue a new one",
        Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
            "check the clocks"
        }
        _ => return issuing_mistake(error).unwrap_or_else(|| error.to_string()),
    };
    format!("{error}: {remedy}")
}

/// The verifier's own error, for the causes that rustls has no name for.
pub fn verifier_error(error: &Error) -> Option<&webpki::Error> {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) = error else { return None };
    cause.downcast_ref()
}
