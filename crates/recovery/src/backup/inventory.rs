//! The objects that a repository holds, and which of them can stand in for another.

use crate::backup::manifest::is_chunk;
use crate::backup::object::Object;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Inventory {
    /// The objects that have the size that their names state, by their source.
    pub whole: BTreeMap<[u8; 32], Vec<Object>>,
    /// The others, which no reader accepts.
    pub wrong_size: Vec<Object>,
}

impl Inventory {
    pub fn add(&mut self, object: Object, stored_bytes: u64) {
        if object.bytes == stored_bytes {
            self.whole.entry(object.source).or_default().push(object);
        } else {
            self.wrong_size.push(object);
        }
    }

    /// The objects that hold a manifest's file. Encryption is random, so a chunk that was lost and stored again has another name
    /// than the older manifests say. Only a chunk's name determines its contents, so no other file has such copies.
    pub fn copies(&self, file: &str, named: Object) -> impl Iterator<Item = Object> {
        let is_chunk = is_chunk(file);
        self.whole.get(&named.source).into_iter().flatten().copied().filter(move |copy| is_chunk || *copy == named)
    }
}
