//! The list of one key's records in the history's index.

use std::collections::VecDeque;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub revision: u64,
    pub position: u64,
}

/// The records of a key, oldest first. Their positions ascend too, because a key moves only to queues with higher numbers.
///
/// In a large store, most keys have one record, which therefore needs no allocation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Versions {
    #[default]
    Empty,
    One(Version),
    #[allow(clippy::box_collection, reason = "the box makes every entry of the index smaller")]
    Several(Box<VecDeque<Version>>),
}

impl Versions {
    pub const fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    pub fn get(&self, index: usize) -> Option<&Version> {
        match self {
            Self::Empty => None,
            Self::One(only) => (index == 0).then_some(only),
            Self::Several(all) => all.get(index),
        }
    }

    /// The index of the first version for which `is_before` is false.
    pub fn partition_point(&self, is_before: impl Fn(&Version) -> bool) -> usize {
        match self {
            Self::Empty => 0,
            Self::One(only) => is_before(only).into(),
            Self::Several(all) => all.partition_point(is_before),
        }
    }

    pub fn push(&mut self, version: Version) {
        match self {
            Self::Empty => *self = Self::One(version),
            Self::One(first) => *self = Self::Several(Box::new([*first, version].into())),
            Self::Several(all) => all.push_back(version),
        }
    }

    /// Removes the versions at some positions.
    pub fn remove(&mut self, positions: &Range<u64>) {
        match self {
            Self::One(only) if positions.contains(&only.position) => *self = Self::Empty,
            Self::Empty | Self::One(_) => {}
            Self::Several(all) => {
                // The oldest versions are usually the ones to remove. Taking them from the front avoids a search and its cache misses.
                while all.front().is_some_and(|oldest| positions.contains(&oldest.position)) {
                    all.pop_front();
                }
                if all.front().is_some_and(|oldest| oldest.position < positions.start) {
                    let start = all.partition_point(|version| version.position < positions.start);
                    let end = all.partition_point(|version| version.position < positions.end);
                    all.drain(start..end);
                }
                if all.len() <= 1 {
                    *self = all.pop_front().map_or(Self::Empty, Self::One);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use itertools::iproduct;

    fn at(positions: impl IntoIterator<Item = u64>) -> Versions {
        let mut versions = Versions::default();
        for position in positions {
            versions.push(Version { revision: position, position });
        }
        versions
    }

    #[test]
    fn any_removal_leaves_the_list_that_the_other_versions_would_build() {
        for (count, start, length) in iproduct!(0..5, 0..5, 0..5) {
            let removed = start..start + length;
            let mut versions = at(0..count);
            versions.remove(&removed);
            let rest: Vec<u64> = (0..count).filter(|position| !removed.contains(position)).collect();
            let listed: Vec<u64> = (0..5).filter_map(|index| versions.get(index)).map(|version| version.position).collect();
            assert_eq!(listed, rest);
            assert_eq!(versions.partition_point(|version| version.position < start), start.min(count) as usize);
            assert_eq!(versions, at(rest));
        }
    }
}
