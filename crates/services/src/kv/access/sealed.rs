//! Sealed ranges, whose values the clients encrypt (R38). The store holds no secret, so it checks only a value's header.
//!
//! The policy names each range's secret. A secret that somebody slips into a home therefore seals nothing, and after a rotation the
//! replicas refuse a writer that still uses the old one.

use super::key_set::Interval;
use crate::kv::Denial;
use crate::kv::version::{Rules, StoreVersion};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The number of bytes by which sealing lengthens a value, in either format.
pub const SEALING_OVERHEAD: usize = 108;

/// A format of sealed values, as docs/reference/sealed-format.md specifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SealedFormat {
    /// One key decrypts and authenticates a value, so whoever is given that key can forge the value.
    V1,
    /// A second key, which is never revealed, also authenticates the value.
    V2,
}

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

impl SealedFormat {
    /// The format of a value, or `None` if the value does not have the form of a sealed one.
    pub fn of_value(value: &[u8]) -> Option<Self> {
        let format = [Self::V2, Self::V1].into_iter().find(|format| value.starts_with(format.marker()))?;
        (value.len() >= SEALING_OVERHEAD).then_some(format)
    }

    /// The newest format that a store of this version accepts. It accepts the older ones too.
    pub fn newest_in(store_version: u32) -> Self {
        Self::newest_under(StoreVersion::nearest(store_version).rules())
    }

    pub(in crate::kv) const fn newest_under(rules: Rules) -> Self {
        if rules.accepts_sealed_value_2 { Self::V2 } else { Self::V1 }
    }

    /// The first bytes of a value in this format.
    pub const fn marker(self) -> &'static [u8; 12] {
        match self {
            Self::V1 => b"pbft-sealed1",
            Self::V2 => b"pbft-sealed2",
        }
    }

    /// Whether a value has the form of a sealed one, in this format or an older one.
    pub fn covers(self, value: &[u8]) -> bool {
        Self::of_value(value).is_some_and(|format| format <= self)
    }
}

impl SecretId {
    /// The secret that a value of any format names, or `None` if the value does not have the form of a sealed one.
    pub fn of_value(value: &[u8]) -> Option<Self> {
        let marker = SealedFormat::of_value(value)?.marker();
        value.strip_prefix(marker)?.first_chunk().copied().map(Self)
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

    /// Checks that a value may be written to a key. An empty value is never sealed, because its length shows anyway.
    pub(in crate::kv) fn check_value(&self, key: &[u8], value: &[u8], newest: SealedFormat) -> Result<(), Denial> {
        let is_sealed_for = |range: &SealedRange| newest.covers(value) && SecretId::of_value(value) == Some(range.secret);
        if value.is_empty() || self.around(key).is_none_or(is_sealed_for) { Ok(()) } else { Err(Denial::Sealed) }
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
