//! The part of the index that is in memory.

use super::Pointer;
use crate::key_prefix;
use crate::log::{Position, Record};
use std::collections::BTreeSet;

/// The newest pointer for each key in the log's tail, each after its key's prefix.
#[derive(Debug, Default)]
pub(super) struct Recent(BTreeSet<(u128, Pointer)>);

impl Recent {
    pub fn get(&self, key: &[u8]) -> Option<&Pointer> {
        self.0.get(&probe(key)).map(|(_, pointer)| pointer)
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
    (key_prefix(key), Pointer::to(Record { key, metadata: &[], value: None }, Position { slot: 0, offset: 0 }))
}
