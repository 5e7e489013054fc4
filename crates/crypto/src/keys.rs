//! Ed25519 public keys, secret keys and signatures.

use crate::Digest;
use ed25519_dalek::{Signer, SigningKey, VerifyingKey};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::{fmt, str::FromStr};
use zeroize::Zeroizing;

/// An Ed25519 public key, 32 bytes. Decoding does not validate it; [`check`](Self::check) and signature verification do.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PublicKey(#[serde(with = "crate::fixed")] [u8; 32]);

/// The key has small order, is not canonically encoded, or is not on the curve (R20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a usable Ed25519 public key: expected 64 hexadecimal digits, the canonical encoding of a point of large order")]
pub struct InvalidPublicKey;

/// The y coordinates, sign bit cleared, of the eight points of small order.
const SMALL_ORDER: [[u8; 32]; 5] = [
    [0; 32],
    [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
    [
        0x26, 0xe8, 0x95, 0x8f, 0xc2, 0xb2, 0x27, 0xb0, 0x45, 0xc3, 0xf4, 0x89, 0xf2, 0xef, 0x98, 0xf0, 0xd5, 0xdf, 0xac, 0x05,
        0xd3, 0xc6, 0x33, 0x39, 0xb1, 0x38, 0x02, 0x88, 0x6d, 0x53, 0xfc, 0x05,
    ],
    [
        0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10, 0x67, 0x0f, 0x2a, 0x20, 0x53, 0xfa,
        0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77, 0x92, 0xac, 0x03, 0x7a,
    ],
    [
        0xec, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f,
    ],
];

impl PublicKey {
    /// Wraps bytes without validating them.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Rejects a key that has small order, is not canonical, or is not on the curve (R20).
    pub fn check(&self) -> Result<(), InvalidPublicKey> {
        if !self.is_well_formed() {
            return Err(InvalidPublicKey);
        }
        ed25519_zebra::VerificationKey::try_from(self.0).map(|_| ()).map_err(|_| InvalidPublicKey)
    }

    /// Whether the key is canonical and not of small order. Needs no point decompression, so every verification can afford it.
    pub(crate) fn is_well_formed(&self) -> bool {
        let [first, middle @ .., last] = self.0;
        let y_top = last & 0x7f;
        if y_top == 0x7f && middle.iter().all(|byte| *byte == 0xff) && first >= 0xed {
            return false; // y >= p
        }
        let mut y = self.0;
        if let Some(byte) = y.last_mut() {
            *byte &= 0x7f;
        }
        !SMALL_ORDER.contains(&y)
    }

    /// The same point as an X25519 key, to which others can encrypt.
    pub fn to_x25519(&self) -> Result<[u8; 32], InvalidPublicKey> {
        self.check()?;
        let key = VerifyingKey::from_bytes(&self.0).or(Err(InvalidPublicKey))?;
        Ok(key.to_montgomery().to_bytes())
    }

    /// The first four bytes in hexadecimal, for display.
    pub fn short(&self) -> String {
        Digest::from_bytes(self.0).short()
    }
}

impl Ord for PublicKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        crate::fixed::compare(&self.0, &other.0)
    }
}

impl PartialOrd for PublicKey {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.short())
    }
}

impl FromStr for PublicKey {
    type Err = InvalidPublicKey;

    fn from_str(text: &str) -> Result<Self, InvalidPublicKey> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text.trim(), &mut bytes).map_err(|_| InvalidPublicKey)?;
        let key = Self(bytes);
        key.check()?;
        Ok(key)
    }
}

/// An Ed25519 signature, 64 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Signature(#[serde(with = "crate::fixed")] [u8; 64]);

impl Signature {
    /// Wraps bytes without validating them.
    pub const fn from_bytes(bytes: [u8; 64]) -> Self {
        Self(bytes)
    }

    /// The 64 bytes.
    pub const fn as_bytes(&self) -> &[u8; 64] {
        &self.0
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&hex::encode(self.0.first_chunk::<4>().unwrap_or(&[0; 4])))
    }
}

/// An Ed25519 secret key. Erased from memory when dropped; never printed.
#[derive(Clone)]
pub struct SecretKey {
    /// A random placeholder if the key is external.
    local: SigningKey,
    external: Option<Arc<External>>,
}

/// A key whose secret half another program holds.
struct External {
    public: PublicKey,
    sign: Box<dyn Fn(&Digest) -> Signature + Send + Sync + RefUnwindSafe>,
}

impl SecretKey {
    /// Generates a key from the operating system's random source.
    pub fn generate() -> std::io::Result<Self> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut()).map_err(|error| std::io::Error::other(format!("cannot generate a key: {error}")))?;
        Ok(Self::from_seed(&seed))
    }

    /// Derives the key from a 32-byte seed (RFC 8032).
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self { local: SigningKey::from_bytes(seed), external: None }
    }

    /// A key that signs by calling `sign`, which must return a valid signature or not return at all.
    #[doc(hidden)]
    pub fn external(
        public: PublicKey,
        sign: impl Fn(&Digest) -> Signature + Send + Sync + RefUnwindSafe + 'static,
    ) -> std::io::Result<Self> {
        Ok(Self { external: Some(Arc::new(External { public, sign: Box::new(sign) })), ..Self::generate()? })
    }

    /// Whether another program, such as `ssh-agent`, holds the key.
    pub const fn is_external(&self) -> bool {
        self.external.is_some()
    }

    /// The X25519 secret that corresponds to [`PublicKey::to_x25519`].
    pub fn to_x25519(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.local.to_scalar_bytes())
    }

    /// The 32-byte seed. That of an [external](Self::is_external) key is unknown, and the result is then unrelated to it.
    pub fn seed(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.local.to_bytes())
    }

    /// Whether this is one of the published development keys, which are derived from guessable seeds.
    pub fn is_development(&self) -> bool {
        self.seed().starts_with(b"insecure development key")
    }

    /// The matching public key.
    pub fn public(&self) -> PublicKey {
        match &self.external {
            Some(external) => external.public,
            None => PublicKey(self.local.verifying_key().to_bytes()),
        }
    }

    /// Signs a digest. Deterministic: the same key and digest always give the same bytes.
    pub fn sign(&self, digest: &Digest) -> Signature {
        match &self.external {
            Some(external) => (external.sign)(digest),
            None => Signature(self.local.sign(digest.as_bytes()).to_bytes()),
        }
    }
}

impl PartialEq for SecretKey {
    fn eq(&self, other: &Self) -> bool {
        self.public() == other.public()
    }
}

impl Eq for SecretKey {}

impl fmt::Debug for SecretKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "SecretKey of {:?}", self.public())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use curve25519_dalek::constants::EIGHT_TORSION;

    #[test]
    fn r20_small_order_keys_are_refused_in_every_encoding() {
        for point in EIGHT_TORSION {
            let canonical = point.compress().to_bytes();
            let mut flipped = canonical;
            flipped[31] ^= 0x80;
            assert_eq!(PublicKey(canonical).check(), Err(InvalidPublicKey));
            assert!(!PublicKey(flipped).is_well_formed());
        }
    }

    #[test]
    fn r20_non_canonical_keys_are_refused() {
        for low in 0xed..=0xff {
            let mut bytes = [0xff; 32];
            bytes[0] = low;
            for top in [0x7f, 0xff] {
                bytes[31] = top;
                assert_eq!(PublicKey(bytes).check(), Err(InvalidPublicKey));
            }
        }
    }

    #[test]
    fn a_generated_key_is_accepted_and_parses_back() {
        let key = SecretKey::generate().unwrap().public();
        assert_eq!(key.to_string().parse(), Ok(key));
        assert_eq!(serde_json::from_str::<PublicKey>(&serde_json::to_string(&key).unwrap()).unwrap(), key);
    }
}
