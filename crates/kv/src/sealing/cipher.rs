//! The formats of a sealed value, which docs/reference/sealed-format.md specifies.

use super::{SealError, Secret};
use pbft_services::kv::{SEALING_OVERHEAD, SealedFormat, SecretId};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};
use ring::digest::{Context, SHA256};
use ring::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};
use std::fmt;
use std::str::FromStr;
use zeroize::Zeroizing;

/// Each value has keys of its own, so the nonce need not vary.
const NONCE: [u8; 12] = [0; 12];
const AUTHENTICATOR_BYTES: usize = 16;

/// The key that decrypts one sealed value. It reveals nothing about the secret, or about any other value.
pub struct ValueKey(Zeroizing<[u8; 32]>);

/// The reason why a secret does not open a value that names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The value was sealed for another key, or its header has changed.
    Moved,
    Damaged,
}

/// The keys that a secret derives for one value.
struct Keys {
    value: ValueKey,
    /// The key that is never revealed. Format 1 has none.
    authentication: Option<LessSafeKey>,
}

/// The length of HKDF's output in bytes.
struct Length(usize);

impl KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// The parts of a sealed value.
struct Parts<'a> {
    format: SealedFormat,
    /// Everything before the ciphertext.
    header: &'a [u8],
    salt: &'a [u8],
    commitment: &'a [u8; 32],
    ciphertext_and_tag: &'a [u8],
}

impl<'a> Parts<'a> {
    fn of(sealed: &'a [u8]) -> Option<Self> {
        let format = SealedFormat::of_value(sealed)?;
        let body = match format {
            SealedFormat::V1 => sealed,
            SealedFormat::V2 => sealed.split_last_chunk::<AUTHENTICATOR_BYTES>()?.0,
        };
        let rest = body.strip_prefix(format.marker())?.get(size_of::<SecretId>()..)?;
        let (salt, rest) = rest.split_at_checked(salt_bytes(format))?;
        let (commitment, ciphertext_and_tag) = rest.split_first_chunk()?;
        let header = body.get(..body.len().checked_sub(ciphertext_and_tag.len())?)?;
        Some(Self { format, header, salt, commitment, ciphertext_and_tag })
    }
}

const fn salt_bytes(format: SealedFormat) -> usize {
    match format {
        SealedFormat::V1 => 32,
        SealedFormat::V2 => 16,
    }
}

impl Secret {
    pub(super) fn seal(&self, format: SealedFormat, key: &[u8], plain: &[u8]) -> Result<Vec<u8>, SealError> {
        let mut buffer = [0; 32];
        let (salt, _) = buffer.split_at_mut(salt_bytes(format));
        // Two values must never share a salt. A generator in this process could repeat one if the process or its machine were cloned.
        getrandom::fill(salt).map_err(|error| SealError::NoRandomness(error.to_string()))?;
        Ok(self.seal_with_salt(format, key, plain, salt))
    }

    fn seal_with_salt(&self, format: SealedFormat, key: &[u8], plain: &[u8], salt: &[u8]) -> Vec<u8> {
        let keys = self.derive(format, key, salt);
        let mut sealed = Vec::with_capacity(plain.len().saturating_add(SEALING_OVERHEAD));
        for part in [format.marker().as_slice(), &self.id().0, salt, keys.value.commitment(format).as_ref()] {
            sealed.extend_from_slice(part);
        }
        keys.value.append_encrypted(key, plain, &mut sealed);
        if let Some(authentication) = &keys.authentication {
            let authenticator = encrypt(authentication, &sealed, &mut []);
            sealed.extend_from_slice(authenticator.as_ref());
        }
        sealed
    }

    pub(super) fn open(&self, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, Flaw> {
        self.open_with_key(key, sealed).map(|(plain, _)| plain)
    }

    fn open_with_key(&self, key: &[u8], sealed: &[u8]) -> Result<(Vec<u8>, ValueKey), Flaw> {
        let parts = Parts::of(sealed).ok_or(Flaw::Damaged)?;
        let keys = self.derive(parts.format, key, parts.salt);
        let plain = keys.value.decrypt(key, &parts)?;
        if let Some(authentication) = &keys.authentication {
            let (body, authenticator) = sealed.split_last_chunk::<AUTHENTICATOR_BYTES>().ok_or(Flaw::Damaged)?;
            let mut authenticator = *authenticator;
            let nonce = Nonce::assume_unique_for_key(NONCE);
            authentication.open_in_place(nonce, Aad::from(body), &mut authenticator).or(Err(Flaw::Damaged))?;
        }
        Ok((plain, keys.value))
    }

    /// The key that decrypts one sealed value, and cannot forge it. `None` if this secret has not sealed that value for `key`, or if
    /// the value has format 1.
    pub fn value_key(&self, key: &[u8], sealed: &[u8]) -> Option<ValueKey> {
        self.value_key_allowing_forgery(key, sealed).filter(|_| SealedFormat::of_value(sealed) != Some(SealedFormat::V1))
    }

    /// Like [`value_key`](Self::value_key), but also for format 1. Whoever has the key of such a value can make other values for
    /// `key` that the holders accept.
    pub fn value_key_allowing_forgery(&self, key: &[u8], sealed: &[u8]) -> Option<ValueKey> {
        self.open_with_key(key, sealed).ok().map(|(_, value_key)| value_key)
    }

    /// The formats derive unrelated keys, so that a revealed key of format 2 cannot make a value of format 1.
    fn derive(&self, format: SealedFormat, key: &[u8], salt: &[u8]) -> Keys {
        match format {
            SealedFormat::V1 => {
                let extracted = Salt::new(HKDF_SHA256, salt).extract(self.as_bytes());
                let [value] = &*expand(&extracted, &[b"pbft sealed value key 1", key]);
                Keys { value: ValueKey(Zeroizing::new(*value)), authentication: None }
            }
            SealedFormat::V2 => {
                // A secret is uniformly random, so it needs no extraction (RFC 5869, section 3.3). That pays for the second key.
                let secret = Prk::new_less_safe(HKDF_SHA256, self.as_bytes());
                let [value, authentication] = &*expand(&secret, &[b"pbft sealed value keys 2", salt, key]);
                Keys { value: ValueKey(Zeroizing::new(*value)), authentication: Some(cipher(authentication)) }
            }
        }
    }
}

impl ValueKey {
    /// Decrypts the value that was sealed for `key`. No other value key opens the same bytes, so whoever reveals one cannot choose
    /// what it shows. Without the secret, this cannot tell whether a holder would accept the value.
    pub fn open(&self, key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.decrypt(key, &Parts::of(sealed)?).ok()
    }

    /// Appends the ciphertext and its tag to a header.
    fn append_encrypted(&self, key: &[u8], plain: &[u8], sealed: &mut Vec<u8>) {
        let header_bytes = sealed.len();
        let associated = [sealed.as_slice(), key].concat();
        sealed.extend_from_slice(plain);
        let (_, body) = sealed.split_at_mut(header_bytes);
        let tag = encrypt(&cipher(&self.0), &associated, body);
        sealed.extend_from_slice(tag.as_ref());
    }

    fn decrypt(&self, key: &[u8], parts: &Parts<'_>) -> Result<Vec<u8>, Flaw> {
        // AES-GCM alone would let a writer craft bytes that open under two keys, to two values.
        if self.commitment(parts.format).as_ref() != parts.commitment {
            return Err(Flaw::Moved);
        }
        let mut buffer = parts.ciphertext_and_tag.to_vec();
        let associated = Aad::from([parts.header, key].concat());
        let opened = cipher(&self.0).open_in_place(Nonce::assume_unique_for_key(NONCE), associated, &mut buffer);
        let length = opened.or(Err(Flaw::Damaged))?.len();
        buffer.truncate(length);
        Ok(buffer)
    }

    fn commitment(&self, format: SealedFormat) -> ring::digest::Digest {
        let label: &[u8] = match format {
            SealedFormat::V1 => b"pbft sealed value commitment 1",
            // With the key, this fits into one block of SHA-256.
            SealedFormat::V2 => b"pbft value commitment 2",
        };
        let mut hash = Context::new(&SHA256);
        hash.update(label);
        hash.update(self.0.as_ref());
        hash.finish()
    }
}

/// Derives `N` keys with HKDF-Expand.
#[allow(clippy::expect_used, reason = "the output has the length that is asked for")]
fn expand<const N: usize>(source: &Prk, info: &[&[u8]]) -> Zeroizing<[[u8; 32]; N]> {
    let mut keys = Zeroizing::new([[0; 32]; N]);
    let bytes = keys.as_flattened_mut();
    source.expand(info, Length(bytes.len())).and_then(|output| output.fill(bytes)).expect("a few keys");
    keys
}

#[allow(clippy::expect_used, reason = "the key has the algorithm's length")]
fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("32 bytes"))
}

#[allow(clippy::expect_used, reason = "AES-GCM refuses only inputs above 64 GiB")]
fn encrypt(cipher: &LessSafeKey, associated: &[u8], text: &mut [u8]) -> Tag {
    let nonce = Nonce::assume_unique_for_key(NONCE);
    cipher.seal_in_place_separate_tag(nonce, Aad::from(associated), text).expect("the value fits into a request")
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
    use SealedFormat::{V1, V2};

    /// The examples in the manual, which PyPI's `cryptography` computed.
    const EXAMPLE_1: &str = "706266742d7365616c6564312bd2bee61a0f64353823bec40fd34b5302020202020202020202020202020202020202020202020202020202\
        020202026fc5649f471076d9babee1366672b1798a5fa2810889f31aa7b7b11fc15a90c369a4e475d08c18f65f9e1fce91ebce47d0abaa8b4a";
    const EXAMPLE_2: &str = "706266742d7365616c6564322bd2bee61a0f64353823bec40fd34b5302020202020202020202020202020202452fbfa6685989\
        dda3a2bb037977d6213f23bc2eebdff4f24b2e8998cea07d110eabcbc783b9d7b0d7fa5598e34b4962d05b6d2f1e827e7d8933377587e42f58e35ac5\
        829b";

    #[test]
    fn r38_the_formats_are_those_of_the_manual() {
        let secret = Secret::from_bytes(&[1; 32]);
        for (format, salt, example) in [(V1, &[2; 32][..], EXAMPLE_1), (V2, &[2; 16], EXAMPLE_2)] {
            let sealed = secret.seal_with_salt(format, b"deals/1", b"hello", salt);
            assert_eq!(hex::encode(&sealed), example);
            assert_eq!(sealed.len(), 5 + SEALING_OVERHEAD);
            assert_eq!(SecretId::of_value(&sealed), Some(secret.id()));
            assert_eq!(secret.open(b"deals/1", &sealed).unwrap(), b"hello");
        }
    }

    #[test]
    fn r38_a_changed_shortened_or_moved_value_does_not_open() {
        let secret = Secret::from_bytes(&[1; 32]);
        for format in [V1, V2] {
            let sealed = secret.seal(format, b"a", b"hello").unwrap();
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
    }

    #[test]
    fn r38_a_value_key_opens_only_its_own_value_under_its_own_key() {
        let secret = Secret::from_bytes(&[1; 32]);
        let [first, second] = [(); 2].map(|()| secret.seal(V2, b"a", b"same").unwrap());
        let revealed: ValueKey = secret.value_key(b"a", &first).unwrap().to_string().parse().unwrap();
        assert_eq!(revealed.open(b"a", &first).unwrap(), b"same");
        assert_eq!([revealed.open(b"a", &second), revealed.open(b"b", &first)], [None, None]);
        assert!(secret.value_key(b"b", &first).is_none());
    }

    #[test]
    fn r38_a_revealed_key_forges_no_value_in_either_format() {
        let secret = Secret::from_bytes(&[1; 32]);
        let sealed = secret.seal(V2, b"a", b"owes 100").unwrap();
        let revealed = secret.value_key(b"a", &sealed).unwrap();
        let Parts { header, salt, .. } = Parts::of(&sealed).unwrap();

        let mut body = header.to_vec();
        revealed.append_encrypted(b"a", b"owes 999", &mut body);
        let by_revealed_key = encrypt(&cipher(&revealed.0), &body, &mut []);
        for authenticator in [&sealed[body.len()..], by_revealed_key.as_ref()] {
            let forged = [&body[..], authenticator].concat();
            assert_eq!(revealed.open(b"a", &forged).unwrap(), b"owes 999");
            assert_eq!(secret.open(b"a", &forged), Err(Flaw::Damaged));
            assert!(secret.value_key(b"a", &forged).is_none());
        }

        // HMAC pads its key with zeros, so this salt is the same to HKDF.
        let mut older = [&V1.marker()[..], &secret.id().0, salt, &[0; 16], revealed.commitment(V1).as_ref()].concat();
        revealed.append_encrypted(b"a", b"owes 999", &mut older);
        assert_eq!(revealed.open(b"a", &older).unwrap(), b"owes 999");
        assert_eq!(secret.open(b"a", &older), Err(Flaw::Moved));
    }

    #[test]
    fn r38_the_key_of_a_value_of_format_1_is_revealed_only_on_request() {
        let secret = Secret::from_bytes(&[1; 32]);
        let sealed = secret.seal(V1, b"a", b"hello").unwrap();
        assert!(secret.value_key(b"a", &sealed).is_none());
        assert_eq!(secret.value_key_allowing_forgery(b"a", &sealed).unwrap().open(b"a", &sealed).unwrap(), b"hello");
    }
}
