//! The history's index by key, which each replica builds for itself.

use super::record::Record;
use super::versions::{Version, Versions};
use crate::kv::bounds::Bounds;
use pbft_chunkmap::Prefixed;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

type IndexKey = Prefixed<Arc<[u8]>>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Index(BTreeMap<IndexKey, Versions>);

impl Index {
    /// Indexes records that come in the order of their positions. One sort is much quicker than a search for each.
    pub fn of<'a>(records: impl Iterator<Item = (&'a Record, u64)>) -> Self {
        let item = |(record, position): (&Record, u64)| {
            (index_key(record.key.clone()), Version { revision: record.at.revision, position })
        };
        let mut sorted: Vec<(IndexKey, Version)> = records.map(item).collect();
        sorted.sort_unstable_by(|(one, first), (other, second)| one.cmp(other).then(first.position.cmp(&second.position)));
        let mut by_key: Vec<(IndexKey, Versions)> = Vec::new();
        for (key, version) in sorted {
            match by_key.last_mut() {
                Some((last, versions)) if *last == key => versions.push(version),
                _ => by_key.push((key, Versions::One(version))),
            }
        }
        Self(by_key.into_iter().collect())
    }

    pub fn key_count(&self) -> u64 {
        self.0.len() as u64
    }

    pub fn get(&self, key: &[u8]) -> Option<&Versions> {
        self.0.get(&index_key(key))
    }

    pub fn range<'a>(&'a self, bounds: &Bounds<'_>) -> impl Iterator<Item = (&'a [u8], &'a Versions)> + use<'a> {
        let (start, end) = bounds.as_range();
        self.0.range((start.map(index_key), end.map(index_key))).map(|(key, versions)| (&**key.key(), versions))
    }

    pub fn insert(&mut self, record: &Record, position: u64) {
        let versions = self.0.entry(index_key(record.key.clone())).or_default();
        versions.push(Version { revision: record.at.revision, position });
    }

    /// Removes the records at some positions for one key.
    pub fn remove(&mut self, key: Arc<[u8]>, positions: &Range<u64>) {
        let Entry::Occupied(mut versions) = self.0.entry(index_key(key)) else { return };
        versions.get_mut().remove(positions);
        if versions.get().is_empty() {
            versions.remove();
        }
    }

    /// Removes the records at some positions for all keys.
    pub fn remove_all(&mut self, positions: &Range<u64>) {
        self.0.retain(|_, versions| {
            versions.remove(positions);
            !versions.is_empty()
        });
    }
}

fn index_key(key: impl Into<Arc<[u8]>>) -> IndexKey {
    Prefixed::new(key.into())
}
