//! Finds the watchers of a key without visiting the others.

use pbft_services::kv::Interval;
use std::cmp::Ordering;
use std::mem::take;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatcherId {
    pub stream: u64,
    pub id: i64,
}

/// An interval tree: an AVL tree in the order of the first keys, in which each node knows how far the intervals below it reach.
#[derive(Default)]
pub struct Index(Option<Box<Node>>);

struct Node {
    watcher: WatcherId,
    keys: Arc<Interval>,
    /// The interval that ends last, of this node and those below it.
    furthest: Arc<Interval>,
    height: u8,
    left: Index,
    right: Index,
}

impl Index {
    pub fn insert(&mut self, watcher: WatcherId, keys: &Interval) {
        let Some(mut node) = self.0.take() else {
            self.0 = Some(Node::leaf(watcher, keys));
            return;
        };
        let side = if node.side_of(watcher, keys).is_lt() { &mut node.left } else { &mut node.right };
        side.insert(watcher, keys);
        *self = node.balanced();
    }

    pub fn remove(&mut self, watcher: WatcherId, keys: &Interval) {
        let Some(mut node) = self.0.take() else { return };
        match node.side_of(watcher, keys) {
            Ordering::Less => node.left.remove(watcher, keys),
            Ordering::Greater => node.right.remove(watcher, keys),
            Ordering::Equal => {
                let Some(next) = node.right.pop_first() else {
                    *self = take(&mut node.left);
                    return;
                };
                node.watcher = next.watcher;
                node.keys = next.keys;
            }
        }
        *self = node.balanced();
    }

    pub fn for_each_watcher_of(&self, key: &[u8], mut found: impl FnMut(WatcherId)) {
        self.search(key, &mut |node: &Node| {
            if node.keys.contains(key) {
                found(node.watcher);
            }
        });
    }

    /// Visits the nodes on the paths to `key` and to its watchers.
    fn search(&self, key: &[u8], visit: &mut impl FnMut(&Node)) {
        let Some(node) = self.0.as_deref().filter(|node| !node.furthest.ends_by(key)) else { return };
        visit(node);
        node.left.search(key, visit);
        if *node.keys.start <= *key {
            node.right.search(key, visit);
        }
    }

    fn pop_first(&mut self) -> Option<Box<Node>> {
        let mut node = self.0.take()?;
        let Some(first) = node.left.pop_first() else {
            *self = take(&mut node.right);
            return Some(node);
        };
        *self = node.balanced();
        Some(first)
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }
}

impl Node {
    fn leaf(watcher: WatcherId, keys: &Interval) -> Box<Self> {
        let keys = Arc::new(keys.clone());
        Box::new(Self { watcher, furthest: keys.clone(), keys, height: 1, left: Index(None), right: Index(None) })
    }

    fn side_of(&self, watcher: WatcherId, keys: &Interval) -> Ordering {
        (&keys.start, watcher).cmp(&(&self.keys.start, self.watcher))
    }

    /// The tree of this node, after the height of one side has changed by at most one.
    fn balanced(mut self: Box<Self>) -> Index {
        if self.left.height().abs_diff(self.right.height()) <= 1 {
            return self.updated();
        }
        if self.left.height() > self.right.height() {
            if let Some(left) = self.left.0.take_if(|left| left.right.height() > left.left.height()) {
                self.left = left.rotated_left();
            }
            self.rotated_right()
        } else {
            if let Some(right) = self.right.0.take_if(|right| right.left.height() > right.right.height()) {
                self.right = right.rotated_right();
            }
            self.rotated_left()
        }
    }

    fn rotated_left(mut self: Box<Self>) -> Index {
        let Some(mut top) = self.right.0.take() else { return self.updated() };
        self.right = take(&mut top.left);
        top.left = self.updated();
        top.updated()
    }

    fn rotated_right(mut self: Box<Self>) -> Index {
        let Some(mut top) = self.left.0.take() else { return self.updated() };
        self.left = take(&mut top.right);
        top.right = self.updated();
        top.updated()
    }

    fn updated(mut self: Box<Self>) -> Index {
        let mut furthest = &self.keys;
        for child in self.left.0.iter().chain(&self.right.0) {
            if !furthest.reaches_end_of(&child.furthest) {
                furthest = &child.furthest;
            }
        }
        self.furthest = furthest.clone();
        self.height = self.left.height().max(self.right.height()).saturating_add(1);
        Index(Some(self))
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use pbft_services::kv::{KeyRange, RangeEnd};
    use std::collections::{BTreeMap, BTreeSet};

    fn index_of(ranges: &[KeyRange]) -> Index {
        let mut index = Index::default();
        (0..).zip(ranges).for_each(|(id, keys)| index.insert(WatcherId { stream: 0, id }, &keys.into()));
        index
    }

    fn is_balanced(index: &Index) -> bool {
        let Some(node) = &index.0 else { return true };
        node.left.height().abs_diff(node.right.height()) <= 1 && is_balanced(&node.left) && is_balanced(&node.right)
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
        let mut left: BTreeMap<i64, &KeyRange> = (0..).zip(&ranges).collect();
        for round in 0..7 {
            for key in &keys {
                let expected: BTreeSet<i64> = left.iter().filter(|(_, range)| range.contains(key)).map(|(id, _)| *id).collect();
                let mut found = BTreeSet::new();
                index.for_each_watcher_of(key, |watcher| assert!(found.insert(watcher.id)));
                assert_eq!(found, expected, "{key:?}");
            }
            for (id, range) in left.extract_if(.., |id, _| id % 7 == round) {
                index.remove(WatcherId { stream: 0, id }, &range.into());
                assert!(is_balanced(&index));
            }
        }
        assert!(index.0.is_none());
    }

    #[test]
    fn a_lookup_visits_one_path_however_the_idle_watchers_overlap() {
        let ranges_of = |n: u32| {
            let before = KeyRange { end: RangeEnd::before(format!("d/{n:04}")), ..KeyRange::key(format!("c/{n:04}")) };
            let onwards = KeyRange { end: RangeEnd::Last, ..KeyRange::key(format!("f/{n:04}")) };
            [KeyRange::key(format!("a/{n:04}")), KeyRange::prefix(format!("b/{n}/")), before, onwards]
        };
        let index = index_of(&Vec::from_iter((0..1000).flat_map(ranges_of)));
        assert!(is_balanced(&index));
        for key in ["a/0007", "a/0007x", "b/7/x", "c", "e"] {
            let mut visited = 0;
            index.search(key.as_bytes(), &mut |_: &Node| visited += 1);
            assert!(visited <= index.height(), "{key}: {visited}");
        }
    }
}
