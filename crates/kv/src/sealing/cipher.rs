//! The format of a sealed value, which docs/reference/sealed-format.md specifies.

use super::{SealError, Secret};
use pbft_services::kv::{SEALED_MARKER, SEALING_OVERHEAD, SecretId};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{Context, SHA256};
use ring::hkdf::{HKDF_SHA256, Salt};
use std::fmt;
use std::str::FromStr;
use zeroize::Zeroizing;

const KEY_LABEL: &[u8] = b"pbft sealed value key 1";
const COMMITMENT_LABEL: &[u8] = b"pbft sealed value commitment 1";
/// Each value has a key of its own, so the nonce need not vary.
const NONCE: [u8; 12] = [0; 12];

/// The key that decrypts one sealed value. It reveals nothing about the secret, or about any other value.
pub struct ValueKey(Zeroizing<[u8; 32]>);

/// The reason why a secret does not open a value that names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The value was sealed for another key, or its header has changed.
    Moved,
    Damaged,
}

/// The parts of a sealed value.
struct Parts<'a> {
    /// Everything before the ciphertext.
    header: &'a [u8],
    salt: &'a [u8; 32],
    commitment: &'a [u8; 32],
    ciphertext_and_tag: &'a [u8],
}

impl<'a> Parts<'a> {
    fn of(sealed: &'a [u8]) -> Option<Self> {
        let id = SecretId::of_value(sealed)?;
        let rest = sealed.strip_prefix(SEALED_MARKER)?.strip_prefix(&id.0)?;
        let (salt, rest) = rest.split_first_chunk()?;
        let (commitment, ciphertext_and_tag) = rest.split_first_chunk()?;
        let header = sealed.get(..sealed.len().checked_sub(ciphertext_and_tag.len())?)?;
        Some(Self { header, salt, commitment, ciphertext_and_tag })
    }
}

impl Secret {
    pub(super) fn seal(&self, key: &[u8], plain: &[u8]) -> Result<Vec<u8>, SealError> {
        let mut salt = [0; 32];
        // Two values must never share a salt. A generator in this process could repeat one if the process or its machine were cloned.
        getrandom::fill(&mut salt).map_err(|error| SealError::NoRandomness(error.to_string()))?;
        Ok(self.seal_with_salt(key, plain, &salt))
    }

    #[allow(clippy::expect_used, reason = "AES-GCM refuses only inputs above 64 GiB")]
    fn seal_with_salt(&self, key: &[u8], plain: &[u8], salt: &[u8; 32]) -> Vec<u8> {
        let value_key = self.derive(key, salt);
        let mut sealed = Vec::with_capacity(plain.len().saturating_add(SEALING_OVERHEAD));
        for part in [SEALED_MARKER.as_slice(), &self.id().0, salt, value_key.commitment().as_ref()] {
            sealed.extend_from_slice(part);
        }
        let header_bytes = sealed.len();
        let associated = Aad::from([sealed.as_slice(), key].concat());
        sealed.extend_from_slice(plain);
        let (_, body) = sealed.split_at_mut(header_bytes);
        let tag = value_key.cipher().seal_in_place_separate_tag(Nonce::assume_unique_for_key(NONCE), associated, body);
        sealed.extend_from_slice(tag.expect("the value fits into a request").as_ref());
        sealed
    }

    pub(super) fn open(&self, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, Flaw> {
        let parts = Parts::of(sealed).ok_or(Flaw::Damaged)?;
        self.derive(key, parts.salt).decrypt(key, &parts)
    }

    /// The key that decrypts one sealed value, or `None` if this secret has not sealed that value for `key`.
    pub fn value_key(&self, key: &[u8], sealed: &[u8]) -> Option<ValueKey> {
        let value_key = self.derive(key, Parts::of(sealed)?.salt);
        value_key.open(key, sealed).map(|_| value_key)
    }

    #[allow(clippy::expect_used, reason = "the output has the length that is asked for")]
    fn derive(&self, key: &[u8], salt: &[u8; 32]) -> ValueKey {
        let mut bytes = Zeroizing::new([0; 32]);
        let extracted = Salt::new(HKDF_SHA256, salt).extract(self.as_bytes());
        extracted.expand(&[KEY_LABEL, key], HKDF_SHA256).and_then(|output| output.fill(bytes.as_mut())).expect("32 bytes");
        ValueKey(bytes)
    }
}

impl ValueKey {
    /// Decrypts the value that was sealed for `key`. No other value key opens the same bytes, so whoever reveals one cannot choose
    /// what it shows.
    pub fn open(&self, key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.decrypt(key, &Parts::of(sealed)?).ok()
    }

    fn decrypt(&self, key: &[u8], parts: &Parts<'_>) -> Result<Vec<u8>, Flaw> {
        // AES-GCM alone would let a writer craft bytes that open under two keys, to two values.
        if self.commitment().as_ref() != parts.commitment {
            return Err(Flaw::Moved);
        }
        let mut buffer = parts.ciphertext_and_tag.to_vec();
        let associated = Aad::from([parts.header, key].concat());
        let opened = self.cipher().open_in_place(Nonce::assume_unique_for_key(NONCE), associated, &mut buffer);
        let length = opened.or(Err(Flaw::Damaged))?.len();
        buffer.truncate(length);
        Ok(buffer)
    }

    fn commitment(&self) -> ring::digest::Digest {
        let mut hash = Context::new(&SHA256);
        hash.update(COMMITMENT_LABEL);
        hash.update(self.0.as_ref());
        hash.finish()
    }

    #[allow(clippy::expect_used, reason = "the key has the algorithm's length")]
    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, self.0.as_ref()).expect("32 bytes"))
    }
}

impl fmt::Display for ValueKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&hex::encode(self.0.as_ref()))
    }
}

impl FromStr for ValueKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = Zeroizing::new([0; 32]);
        let decoded = hex::decode_to_slice(text.trim(), bytes.as_mut());
        decoded.map(|()| Self(bytes)).or(Err("a value's key has 64 hexadecimal digits, as pbft secret reveal prints it"))
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    /// The example in the manual, which PyPI's `cryptography` computed.
    const EXAMPLE: &str = "706266742d7365616c6564312bd2bee61a0f64353823bec40fd34b5302020202020202020202020202020202020202020202020202020202\
        020202026fc5649f471076d9babee1366672b1798a5fa2810889f31aa7b7b11fc15a90c369a4e475d08c18f65f9e1fce91ebce47d0abaa8b4a";

    #[test]
    fn r38_the_format_is_that_of_the_manual() {
        let secret = Secret::from_bytes(&[1; 32]);
        let sealed = secret.seal_with_salt(b"deals/1", b"hello", &[2; 32]);
        assert_eq!(hex::encode(&sealed), EXAMPLE);
        assert_eq!(sealed.len(), 5 + SEALING_OVERHEAD);
        assert_eq!(secret.open(b"deals/1", &sealed).unwrap(), b"hello");
    }

    #[test]
    fn r38_a_changed_shortened_or_moved_value_does_not_open() {
        let secret = Secret::from_bytes(&[1; 32]);
        let sealed = secret.seal(b"a", b"hello").unwrap();
        for position in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[position] ^= 1;
            assert!(secret.open(b"a", &changed).is_err(), "{position}");
            assert!(secret.open(b"a", &sealed[..position]).is_err(), "{position}");
        }
        assert_eq!(secret.open(b"b", &sealed), Err(Flaw::Moved));
        assert_eq!(secret.open(b"a", &[&sealed[..], b"!"].concat()), Err(Flaw::Damaged));
        assert!(Secret::from_bytes(&[2; 32]).open(b"a", &sealed).is_err());
    }

    #[test]
    fn r38_a_value_key_opens_only_its_own_value_under_its_own_key() {
        let secret = Secret::from_bytes(&[1; 32]);
        let [first, second] = [(); 2].map(|()| secret.seal(b"a", b"same").unwrap());
        let revealed: ValueKey = secret.value_key(b"a", &first).unwrap().to_string().parse().unwrap();
        assert_eq!(revealed.open(b"a", &first).unwrap(), b"same");
        assert_eq!([revealed.open(b"a", &second), revealed.open(b"b", &first)], [None, None]);
        assert!(secret.value_key(b"b", &first).is_none());
    }
}
