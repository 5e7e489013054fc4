//! Domain-separated SHA-256 digests.

use crate::sha256;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

/// A SHA-256 digest, 32 bytes. Prints as lowercase hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Digest(#[serde(with = "crate::fixed")] [u8; 32]);

impl Digest {
    /// The all-zero digest, which no hash yields in practice. Reserved for the null request (R3).
    pub const ZERO: Self = Self([0; 32]);

    /// Hashes the domain's length, the domain and the concatenated parts.
    ///
    /// The domain separates digests of different kinds. Parts are not delimited: if more than one varies in length, the caller must
    /// make the boundaries unambiguous.
    #[inline]
    pub fn of(domain: &str, parts: &[&[u8]]) -> Self {
        let length = (domain.len() as u64).to_le_bytes();
        Self(sha256::hash([&length, domain.as_bytes()].iter().chain(parts).copied()))
    }

    /// Hashes data without a domain, so that users can compare it with the output of `sha256sum`. Never sign such a digest.
    #[doc(hidden)]
    pub fn plain_sha256(data: &[u8]) -> Self {
        Self(sha256::hash([data].into_iter()))
    }

    /// Wraps the bytes of an existing digest.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The first four bytes in hexadecimal, for display.
    pub fn short(&self) -> String {
        hex::encode(self.0.first_chunk::<4>().unwrap_or(&[0; 4]))
    }
}

impl Ord for Digest {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        crate::fixed::compare(&self.0, &other.0)
    }
}

impl PartialOrd for Digest {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.short())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_is_delimited_but_parts_are_not() {
        assert_ne!(Digest::of("a", &[b"b"]), Digest::of("ab", &[b""]));
        assert_eq!(Digest::of("a", &[b"b", b"c"]), Digest::of("a", &[b"bc"]));
    }
}
