//! Decodes Ed25519 secret keys from PKCS#8 PEM (RFC 8410), and names what other PEM files hold.

use crate::SecretKey;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::PrivateKeyInfoRef;
use zeroize::Zeroizing;

const DAMAGED: &str = "truncated or damaged PEM";
const RSA: &str = "an RSA key";
const ECDSA: &str = "an ECDSA key";

/// Returns the key, or a description of what the text holds instead. `None` if it is not PEM.
pub fn decode(text: &str) -> Option<Result<SecretKey, &'static str>> {
    if let Some((_, rest)) = text.split_once("-----BEGIN PRIVATE KEY-----") {
        return Some(rest.split_once("-----END PRIVATE KEY-----").ok_or(DAMAGED).and_then(|(body, _)| decode_body(body)));
    }
    let (label, _) = text.split_once("-----BEGIN ")?.1.split_once("-----")?;
    Some(Err(match label {
        "OPENSSH PRIVATE KEY" => "an OpenSSH private key",
        "ENCRYPTED PRIVATE KEY" => "an encrypted key (decrypt it with: openssl pkey)",
        "RSA PRIVATE KEY" => RSA,
        "EC PRIVATE KEY" | "EC PARAMETERS" => ECDSA,
        "CERTIFICATE" => "a certificate",
        _ if label.starts_with("PGP ") => "a PGP key",
        _ if label.ends_with("PUBLIC KEY") => "a public key",
        _ => "PEM of another type",
    }))
}

fn decode_body(body: &str) -> Result<SecretKey, &'static str> {
    let mut digits = Zeroizing::new(body.to_owned());
    digits.retain(|char| !char.is_whitespace());
    let der = Zeroizing::new(BASE64.decode(digits.as_bytes()).map_err(|_| DAMAGED)?);
    let info = PrivateKeyInfoRef::try_from(der.as_slice()).map_err(|_| DAMAGED)?;
    match info.algorithm.oid.to_string().as_str() {
        "1.3.101.112" => SigningKey::try_from(info).map(|key| SecretKey::from_seed(key.as_bytes())).map_err(|_| DAMAGED),
        "1.3.101.110" => Err("an X25519 key"),
        "1.3.101.113" => Err("an Ed448 key"),
        "1.2.840.113549.1.1.1" => Err(RSA),
        "1.2.840.10045.2.1" => Err(ECDSA),
        _ => Err("a key for another algorithm"),
    }
}
