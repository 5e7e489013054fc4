//! Speeds up searches in ordered collections of keys.

use std::cmp::Ordering;

const PREFIX_BYTES: usize = size_of::<u128>();

/// The first 16 bytes of a key as a number, padded with zeros. A key with a lower number sorts first.
pub(crate) fn key_prefix(key: &[u8]) -> u128 {
    let mut prefix = [0; PREFIX_BYTES];
    prefix.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    u128::from_be_bytes(prefix)
}

/// A key beside a copy of its first bytes. It sorts as the key does.
///
/// A tree that holds these compares most keys without following their pointers, and so avoids a cache miss for each.
#[derive(Clone, Debug)]
pub struct Prefixed<K> {
    prefix: u128,
    key: K,
}

impl<K: AsRef<[u8]>> Prefixed<K> {
    /// Copies the first bytes of a key.
    pub fn new(key: K) -> Self {
        Self { prefix: key_prefix(key.as_ref()), key }
    }

    /// The key.
    pub const fn key(&self) -> &K {
        &self.key
    }

    /// Gives the key back.
    pub fn into_key(self) -> K {
        self.key
    }
}

impl<K: AsRef<[u8]>> Ord for Prefixed<K> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.prefix.cmp(&other.prefix).then_with(|| compare_after_prefix(self.key.as_ref(), other.key.as_ref()))
    }
}

impl<K: AsRef<[u8]>> PartialOrd for Prefixed<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K: AsRef<[u8]>> PartialEq for Prefixed<K> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<K: AsRef<[u8]>> Eq for Prefixed<K> {}

/// Compares two keys that have the same prefix. If the shorter one fits into the prefix, the lengths decide, so neither is read.
#[inline]
fn compare_after_prefix(one: &[u8], other: &[u8]) -> Ordering {
    if one.len().min(other.len()) <= PREFIX_BYTES { one.len().cmp(&other.len()) } else { one.cmp(other) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixed_keys_sort_as_the_keys_do() {
        let long = |end: &[u8]| [&[7; 16], end].concat();
        let short = [vec![], vec![0], vec![0, 0], vec![0; 16], vec![0; 17], vec![0, 1], vec![7; 15], vec![8]];
        let keys = [&short[..], &[long(&[]), long(&[0]), long(&[0, 0]), long(&[0, 9]), long(&[9])]].concat();
        for one in &keys {
            for other in &keys {
                assert_eq!(Prefixed::new(one).cmp(&Prefixed::new(other)), one.cmp(other), "{one:?} and {other:?}");
            }
        }
    }
}
