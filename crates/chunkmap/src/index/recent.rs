//! The part of the index that is in memory.

use super::Pointer;
use crate::Prefixed;
use bytes::Bytes;
use std::collections::BTreeSet;

/// The newest pointer for each key in the log's tail.
#[derive(Debug, Default)]
pub(super) struct Recent(BTreeSet<Prefixed<Pointer>>);

impl Recent {
    pub fn get(&self, key: &[u8]) -> Option<&Pointer> {
        self.0.get(&probe(key)).map(Prefixed::key)
    }

    /// The pointers from `start` on.
    pub fn scan<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = Pointer> + use<'a> {
        self.0.range(probe(start)..).map(Prefixed::key).cloned()
    }

    pub fn insert(&mut self, pointer: Pointer) {
        self.0.replace(Prefixed::new(pointer));
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.0.remove(&probe(key));
    }

    /// Removes all pointers, and returns them in order.
    pub fn take(&mut self) -> Vec<Pointer> {
        std::mem::take(&mut self.0).into_iter().map(Prefixed::into_key).collect()
    }
}

/// An item that is equal to any other with this key.
fn probe(key: &[u8]) -> Prefixed<Pointer> {
    Prefixed::new(Pointer::probe(Bytes::copy_from_slice(key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_only_in_trailing_zeros_are_told_apart() {
        let (mut recent, key) = (Recent::default(), |length: usize| [&b"k"[..], &vec![0; length]].concat());
        (0..20).step_by(2).for_each(|length| recent.insert(probe(&key(length)).into_key()));
        for length in 0..20 {
            assert_eq!(recent.get(&key(length)).map(Pointer::key), length.is_multiple_of(2).then_some(&*key(length)));
        }
    }
}
