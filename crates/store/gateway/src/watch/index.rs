//! Finds the watchers of a key without visiting the others.

use pbft_services::kv::Interval;
use std::collections::{BTreeMap, HashMap};

/// A lookup hashes the key once for each length of prefix in use.
const MAX_PREFIX_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatcherId {
    pub stream: u64,
    pub id: i64,
}

/// The watchers whose keys all have one prefix.
type Bucket = BTreeMap<WatcherId, Box<Interval>>;

/// The buckets by the length of their prefix, and then by the prefix.
#[derive(Default)]
pub struct Index(BTreeMap<usize, HashMap<Box<[u8]>, Bucket>>);

impl Index {
    pub fn insert(&mut self, watcher: WatcherId, keys: &Interval) {
        let prefix = common_prefix(keys);
        let buckets = self.0.entry(prefix.len()).or_default();
        buckets.entry(prefix.into()).or_default().insert(watcher, Box::new(keys.clone()));
    }

    pub fn remove(&mut self, watcher: WatcherId, keys: &Interval) {
        let prefix = common_prefix(keys);
        let Some(buckets) = self.0.get_mut(&prefix.len()) else { return };
        let Some(bucket) = buckets.get_mut(prefix) else { return };
        bucket.remove(&watcher);
        if bucket.is_empty() {
            buckets.remove(prefix);
        }
        if buckets.is_empty() {
            self.0.remove(&prefix.len());
        }
    }

    pub fn watchers_of(&self, key: &[u8]) -> impl Iterator<Item = WatcherId> {
        self.candidates(key).filter(|(_, keys)| *keys.start <= *key && !keys.ends_by(key)).map(|(watcher, _)| *watcher)
    }

    fn candidates(&self, key: &[u8]) -> impl Iterator<Item = (&WatcherId, &Box<Interval>)> {
        self.0.range(..=key.len()).filter_map(|(length, buckets)| buckets.get(key.get(..*length)?)).flatten()
    }
}

/// A prefix of all the keys. It is the whole start for a single key, and for a watched prefix.
fn common_prefix(keys: &Interval) -> &[u8] {
    let length = if Interval::prefix(&keys.start).reaches_end_of(keys) {
        keys.start.len()
    } else {
        let end = keys.end.as_deref().unwrap_or_default();
        keys.start.iter().zip(end).take_while(|(one, other)| one == other).count()
    };
    keys.start.get(..length.min(MAX_PREFIX_BYTES)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::{KeyRange, RangeEnd};
    use std::collections::BTreeSet;

    fn index_of(ranges: &[KeyRange]) -> Index {
        let mut index = Index::default();
        (0..).zip(ranges).for_each(|(id, keys)| index.insert(WatcherId { stream: 0, id }, &keys.into()));
        index
    }

    #[test]
    fn exactly_the_watchers_of_a_key_are_found_until_they_are_removed() {
        let bytes = [0, 1, 2, 255];
        let pairs = bytes.iter().flat_map(|first| bytes.map(|second| vec![*first, second]));
        let keys: Vec<Vec<u8>> = pairs.chain(bytes.map(|byte| vec![byte])).chain([vec![1; 300], vec![1; 301]]).collect();
        let ends = keys.iter().map(RangeEnd::before).chain([RangeEnd::Start, RangeEnd::Prefix, RangeEnd::Last]);
        let ranges: Vec<_> =
            ends.flat_map(|end| keys.iter().map(move |key| KeyRange { end: end.clone(), ..KeyRange::key(key) })).collect();
        let mut index = index_of(&ranges);
        for key in &keys {
            let expected: BTreeSet<i64> = (0..).zip(&ranges).filter(|(_, range)| range.contains(key)).map(|(id, _)| id).collect();
            assert_eq!(index.watchers_of(key).map(|watcher| watcher.id).collect::<BTreeSet<_>>(), expected, "{key:?}");
        }
        (0..).zip(&ranges).for_each(|(id, keys)| index.remove(WatcherId { stream: 0, id }, &keys.into()));
        assert!(index.0.is_empty());
    }

    #[test]
    fn a_lookup_visits_no_idle_watcher() {
        let ranges: Vec<_> =
            (0..1000).flat_map(|n| [KeyRange::key(format!("a/{n:03}")), KeyRange::prefix(format!("b/{n}/"))]).collect();
        let index = index_of(&ranges);
        assert_eq!(["a/007", "b/7/x", "a/x"].map(|key| index.candidates(key.as_bytes()).count()), [1, 1, 0]);
    }
}
