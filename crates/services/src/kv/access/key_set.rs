//! Intervals of keys, and sets of them.

use crate::kv::bounds::Bounds;
use crate::kv::{KeyRange, RangeEnd};
use pbft_message::Blob;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;

/// The lowest key, since no key is empty.
const FIRST_KEY: &[u8] = &[0];

/// Consecutive keys. Unlike a [`KeyRange`], it has only one way to describe them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    /// The first key.
    pub start: Blob,
    /// The first key after the interval, or `None` if it has no end.
    pub end: Option<Blob>,
}

/// A set of keys, as ascending intervals that do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySet(Vec<Interval>);

impl Interval {
    /// All keys with a prefix.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::new(prefix.as_ref(), &RangeEnd::Prefix)
    }

    /// The keys of a range.
    pub(crate) fn new(start: &[u8], end: &RangeEnd) -> Self {
        Self { start: start.max(FIRST_KEY).into(), end: Bounds::new(start, end).half_open().1.as_deref().map(Blob::from) }
    }

    /// The same keys as a range.
    #[doc(hidden)]
    pub fn into_range(self) -> KeyRange {
        KeyRange { start: self.start, end: self.end.map_or(RangeEnd::Last, RangeEnd::Before) }
    }

    /// Whether it holds no key.
    pub fn is_empty(&self) -> bool {
        self.ends_by(FIRST_KEY.max(&self.start))
    }

    /// Its start, and its end if it has one.
    pub(in crate::kv) fn bounds(&self) -> impl Iterator<Item = &Blob> {
        std::iter::once(&self.start).chain(&self.end)
    }

    /// Whether it holds a key.
    #[doc(hidden)]
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && !self.ends_by(key)
    }

    /// Whether all its keys are below `key`.
    #[doc(hidden)]
    pub fn ends_by(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_some_and(|end| end <= key)
    }

    /// Whether it ends no earlier than `other`.
    #[doc(hidden)]
    pub fn reaches_end_of(&self, other: &Self) -> bool {
        self.end.as_ref().is_none_or(|end| other.ends_by(end))
    }
}

impl KeyRange {
    /// Every key.
    pub fn all() -> Self {
        Self { start: FIRST_KEY.into(), end: RangeEnd::Last }
    }
}

impl From<&KeyRange> for Interval {
    fn from(keys: &KeyRange) -> Self {
        Self::new(&keys.start, &keys.end)
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quote =
            |key: &[u8]| str::from_utf8(key).map_or_else(|_| format!("\"{}\"", key.escape_ascii()), |text| format!("{text:?}"));
        let start = quote(&self.start);
        match &self.end {
            None if *self.start <= *FIRST_KEY => write!(formatter, "all keys"),
            None => write!(formatter, "the keys from {start} on"),
            Some(_) if *self == Self::prefix(&self.start) => write!(formatter, "the keys that begin with {start}"),
            Some(_) if *self == Self::new(&self.start, &RangeEnd::Start) => write!(formatter, "the key {start}"),
            Some(end) => write!(formatter, "the keys from {start} to before {}", quote(end)),
        }
    }
}

impl KeySet {
    /// All keys.
    pub fn all() -> Self {
        Self(vec![Interval::prefix("")])
    }

    /// The intervals, in ascending order.
    pub fn intervals(&self) -> &[Interval] {
        &self.0
    }

    /// Whether the set holds every key of an interval. For an empty interval, it must hold the start.
    pub fn covers(&self, keys: &Interval) -> bool {
        self.around(&keys.start).is_some_and(|own| own.reaches_end_of(keys))
    }

    /// Whether the set holds a key.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.around(key).is_some()
    }

    /// Whether the set holds any key of an interval.
    pub fn overlaps(&self, keys: &Interval) -> bool {
        !self.overlapping(keys).is_empty()
    }

    /// The number of ends of the key space that the set reaches. All keys less one range still reach at least one.
    pub(super) fn open_ends(&self) -> usize {
        let ends = [self.contains(FIRST_KEY), self.0.last().is_some_and(|last| last.end.is_none())];
        ends.into_iter().filter(|is_open| *is_open).count()
    }

    /// The interval that holds `key`.
    pub(in crate::kv) fn around(&self, key: &[u8]) -> Option<&Interval> {
        self.0.get(self.0.partition_point(|own| own.ends_by(key))).filter(|own| *own.start <= *key)
    }

    /// The positions of the intervals that share a key with `keys`.
    fn overlapping(&self, keys: &Interval) -> Range<usize> {
        let first = self.0.partition_point(|own| own.ends_by(&keys.start));
        first..if keys.is_empty() { first } else { self.0.partition_point(|own| !keys.ends_by(&own.start)) }
    }

    pub(super) fn insert(&mut self, keys: Interval) {
        let Range { start, end } = self.overlapping(&keys);
        // The neighbours may touch the new interval.
        let near = start.saturating_sub(1)..end.saturating_add(1).min(self.0.len());
        let merged: Self = self.0.get(near.clone()).into_iter().flatten().cloned().chain([keys]).collect();
        self.0.splice(near, merged.0);
    }

    pub(super) fn remove(&mut self, keys: &Interval) {
        let positions = self.overlapping(keys);
        let cut = self.0.get(positions.clone()).unwrap_or_default();
        let below = cut.first().map(|first| Interval { start: first.start.clone(), end: Some(keys.start.clone()) });
        let above = cut.last().zip(keys.end.clone()).map(|(last, start)| Interval { start, end: last.end.clone() });
        self.0.splice(positions, below.into_iter().chain(above).filter(|rest| !rest.is_empty()));
    }

    /// The keys of this set that are not in the other.
    #[doc(hidden)]
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        other.0.iter().for_each(|keys| rest.remove(keys));
        rest
    }

    pub(super) fn intersection(&self, other: &Self) -> Self {
        let common = |one: &Interval, other: &Interval| Interval {
            start: (&one.start).max(&other.start).clone(),
            end: if one.reaches_end_of(other) { other } else { one }.end.clone(),
        };
        let overlapping = |keys: &Interval| other.0.get(other.overlapping(keys)).unwrap_or_default();
        self.0.iter().flat_map(|own| overlapping(own).iter().map(move |theirs| common(own, theirs))).collect()
    }
}

impl FromIterator<Interval> for KeySet {
    fn from_iter<T: IntoIterator<Item = Interval>>(intervals: T) -> Self {
        let mut all: Vec<Interval> = intervals.into_iter().filter(|keys| !keys.is_empty()).collect();
        all.sort_by(|one, other| one.start.cmp(&other.start));
        all.dedup_by(|next, kept| {
            let touches = kept.end.as_ref().is_none_or(|end| *end >= next.start);
            if touches && next.reaches_end_of(kept) {
                kept.end = next.end.take();
            }
            touches
        });
        Self(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::seeded::Rng;
    use std::collections::BTreeSet;

    /// An interval of one-byte keys, which may be empty, and those keys. Key 12 stands for all above it.
    fn draw(rng: &mut Rng) -> (Interval, BTreeSet<u8>) {
        let (start, end) = (rng.below(12) as u8, rng.below(14) as u8);
        (Interval { start: vec![start].into(), end: (end < 13).then(|| vec![end].into()) }, (start..end).collect())
    }

    fn members(set: &KeySet) -> BTreeSet<u8> {
        (0..13).filter(|key| set.around(&[*key]).is_some()).collect()
    }

    #[test]
    fn a_set_of_intervals_behaves_as_the_set_of_its_keys() {
        let (mut rng, mut set, mut keys) = (Rng::new(1), KeySet::default(), BTreeSet::new());
        for _ in 0..5000 {
            let [(interval, inside), (one, first), (other, second)] = [(); 3].map(|()| draw(&mut rng));
            assert_eq!(set.overlaps(&interval), !keys.is_disjoint(&inside));
            assert_eq!(set.covers(&interval), keys.is_superset(&inside) && keys.contains(&interval.start[0]));
            assert_eq!(members(&set.intersection(&KeySet::from_iter([one, other]))), &keys & &(&first | &second));
            if rng.percent(50) {
                set.insert(interval);
                keys = &keys | &inside;
            } else {
                set.remove(&interval);
                keys = &keys - &inside;
            }
            assert_eq!(members(&set), keys);
        }
    }
}
