//! Sealed ranges, whose values the clients encrypt (R38). The store holds no secret, so it checks only a value's header.

use super::key_set::Interval;
use crate::kv::Denial;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The first bytes of a sealed value. The last character is the version of the format.
#[doc(hidden)]
pub const SEALED_MARKER: &[u8; 12] = b"pbft-sealed1";
/// The number of bytes by which sealing lengthens a value: the marker, the secret's ID, a salt, a commitment and a tag.
pub const SEALING_OVERHEAD: usize = SEALED_MARKER.len() + 16 + 32 + 32 + 16;

/// The public name of a secret, which is a hash of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SecretId(pub [u8; 16]);

/// Keys whose values must be sealed with one secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedRange {
    /// The keys.
    pub keys: Interval,
    /// The secret that seals new values. Older values name their own.
    pub secret: SecretId,
    /// Whom a client without the secret should ask for it.
    pub contact: String,
}

/// The sealed ranges of a policy. They are in ascending order, and no two share a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedRanges(Vec<SealedRange>);

impl SecretId {
    /// The secret that a value names, or `None` if the value does not have the form of a sealed one.
    pub fn of_value(value: &[u8]) -> Option<Self> {
        let id = value.strip_prefix(SEALED_MARKER)?.first_chunk()?;
        (value.len() >= SEALING_OVERHEAD).then_some(Self(*id))
    }
}

impl fmt::Display for SecretId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for SecretId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl FromStr for SecretId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match u128::from_str_radix(text, 16) {
            Ok(number) if is_valid => Ok(Self(number.to_be_bytes())),
            _ => Err("a secret's ID has 32 hexadecimal digits, as pbft secret list prints it"),
        }
    }
}

impl SealedRanges {
    /// The ranges, in ascending order.
    pub fn all(&self) -> &[SealedRange] {
        &self.0
    }

    /// The range that holds a key.
    pub fn around(&self, key: &[u8]) -> Option<&SealedRange> {
        self.first_from(key).filter(|range| *range.keys.start <= *key)
    }

    /// The first range that holds any key of an interval.
    pub fn overlapping(&self, keys: &Interval) -> Option<&SealedRange> {
        self.first_from(&keys.start).filter(|range| !keys.is_empty() && !keys.ends_by(&range.keys.start))
    }

    /// The first range that does not end before `key`.
    fn first_from(&self, key: &[u8]) -> Option<&SealedRange> {
        self.0.get(self.0.partition_point(|range| range.keys.ends_by(key)))
    }

    /// Whether a value may be written to a key. An empty value is never sealed, because its length shows anyway.
    pub fn admits(&self, key: &[u8], value: &[u8]) -> bool {
        value.is_empty() || self.around(key).is_none_or(|range| SecretId::of_value(value) == Some(range.secret))
    }

    pub(in crate::kv) fn check_value(&self, key: &[u8], value: &[u8]) -> Result<(), Denial> {
        if self.admits(key, value) { Ok(()) } else { Err(Denial::Sealed) }
    }

    /// A comparison with a sealed value could never hold, because each sealing gives other bytes.
    pub(in crate::kv) fn check_comparison(&self, keys: impl FnOnce() -> Interval) -> Result<(), Denial> {
        if !self.0.is_empty() && self.overlapping(&keys()).is_some() { Err(Denial::Sealed) } else { Ok(()) }
    }

    /// Adds a range that overlaps no other.
    pub(super) fn insert(&mut self, range: SealedRange) {
        let position = self.0.partition_point(|other| other.keys.ends_by(&range.keys.start));
        self.0.insert(position, range);
    }

    /// Removes the range with exactly these keys, and returns whether there was one.
    pub(super) fn remove(&mut self, keys: &Interval) -> bool {
        self.0.extract_if(.., |range| range.keys == *keys).count() > 0
    }
}
