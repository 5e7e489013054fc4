//! The part of the index that is in memory.

use super::Pointer;
use crate::key_prefix;
use bytes::Bytes;
use std::collections::BTreeSet;

/// The newest pointer for each key in the log's tail, each after its key's prefix.
#[derive(Debug, Default)]
pub(super) struct Recent(BTreeSet<(u128, Pointer)>);

impl Recent {
    pub fn get(&self, key: &[u8]) -> Option<&Pointer> {
        if key.len() > size_of::<u128>() {
            return self.0.get(&probe(key)).map(|(_, pointer)| pointer);
        }
        // A short key is among the first few with its prefix, so the search needs no copy of it.
        let candidates = self.0.range((key_prefix(key), Pointer::probe(Bytes::new()))..).map(|(_, pointer)| pointer);
        candidates.take_while(|pointer| pointer.key() <= key).find(|pointer| pointer.key() == key)
    }

    /// The pointers from `start` on.
    pub fn scan<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = Pointer> + use<'a> {
        self.0.range(probe(start)..).map(|(_, pointer)| pointer.clone())
    }

    pub fn insert(&mut self, pointer: Pointer) {
        self.0.replace((key_prefix(pointer.key()), pointer));
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.0.remove(&probe(key));
    }

    /// Removes all pointers, and returns them in order.
    pub fn take(&mut self) -> Vec<Pointer> {
        std::mem::take(&mut self.0).into_iter().map(|(_, pointer)| pointer).collect()
    }
}

/// An item that is equal to any other with this key.
fn probe(key: &[u8]) -> (u128, Pointer) {
    (key_prefix(key), Pointer::probe(Bytes::copy_from_slice(key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_only_in_trailing_zeros_are_told_apart() {
        let (mut recent, key) = (Recent::default(), |length: usize| [&b"k"[..], &vec![0; length]].concat());
        (0..20).step_by(2).for_each(|length| recent.insert(probe(&key(length)).1));
        for length in 0..20 {
            assert_eq!(recent.get(&key(length)).map(Pointer::key), length.is_multiple_of(2).then_some(&*key(length)));
        }
    }
}
