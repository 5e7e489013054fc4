//! A bounded map, which limits the memory that a strategy uses.

use std::collections::{BTreeMap, VecDeque};

/// A map that evicts its oldest key when full.
#[derive(Debug)]
pub struct Recent<K, V> {
    entries: BTreeMap<K, V>,
    order: VecDeque<K>,
    capacity: usize,
}

impl<K: Ord + Clone, V> Recent<K, V> {
    pub const fn new(capacity: usize) -> Self {
        Self { entries: BTreeMap::new(), order: VecDeque::new(), capacity }
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key)
    }

    /// The value for `key`, inserted first if absent.
    pub fn get_or(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        if !self.entries.contains_key(&key) {
            self.order.push_back(key.clone());
            if self.order.len() > self.capacity
                && let Some(oldest) = self.order.pop_front()
            {
                self.entries.remove(&oldest);
            }
        }
        self.entries.entry(key).or_insert_with(value)
    }

    /// Iterates in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.entries.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_key_is_evicted() {
        let mut recent = Recent::new(2);
        for key in [5, 1, 5, 3] {
            *recent.get_or(key, || 0) += 1;
        }
        assert_eq!(recent.iter().collect::<Vec<_>>(), [(&1, &1), (&3, &1)]);
    }
}
