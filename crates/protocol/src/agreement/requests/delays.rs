//! Histograms of how long requests wait, for metrics only (R18). The protocol never acts on them.

use std::fmt;
use std::time::Duration;

/// Upper bounds of the histogram's buckets.
const BOUNDS: [Duration; 14] = [
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_millis(2),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(20),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(5),
    Duration::from_secs(10),
];

/// A histogram of request delays.
#[derive(Clone, Copy, Debug, Default)]
pub struct Delays {
    classes: [u64; BOUNDS.len()],
    beyond: u64,
    sum: Duration,
}

impl Delays {
    pub(super) fn add(&mut self, delay: Duration) {
        let class = self.classes.iter_mut().zip(BOUNDS).find(|(_, bound)| delay <= *bound);
        let count = class.map_or(&mut self.beyond, |(count, _)| count);
        *count = count.saturating_add(1);
        self.sum = self.sum.saturating_add(delay);
    }

    /// Each bucket's inclusive upper bound and its count. The counts are not cumulative.
    pub fn classes(&self) -> impl Iterator<Item = (Duration, u64)> {
        BOUNDS.into_iter().zip(self.classes)
    }

    /// The number of delays recorded.
    pub fn count(&self) -> u64 {
        self.classes.iter().fold(self.beyond, |sum, count| sum.saturating_add(*count))
    }

    /// The sum of all delays recorded.
    pub const fn sum(&self) -> Duration {
        self.sum
    }
}

/// The waiting times of requests, from their arrival at this replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestDelays {
    /// Time until this replica saw the request proposed.
    pub proposed: Delays,
    /// Time until the request and all earlier batches were committed here.
    pub committed: Delays,
}

/// A wrapper that hides a measurement from `Eq` and `Debug`: replicas that differ only in measurements are equal.
#[derive(Clone, Copy, Default)]
pub(crate) struct NotCompared<T>(pub T);

impl<T> PartialEq for NotCompared<T> {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl<T> Eq for NotCompared<T> {}

impl<T> fmt::Debug for NotCompared<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("NotCompared")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_bounds_are_inclusive() {
        let mut delays = Delays::default();
        for millis in [0, 1, 2, 3, 10_000, 10_001] {
            delays.add(Duration::from_millis(millis));
        }
        let classes: Vec<u64> = delays.classes().map(|(_, count)| count).collect();
        assert_eq!(classes, [1, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!((delays.count(), delays.sum()), (6, Duration::from_millis(20_007)));
    }

    #[test]
    fn measurements_are_not_part_of_the_state() {
        assert_eq!(NotCompared(1), NotCompared(2));
        assert_eq!(format!("{:?}", NotCompared(1)), format!("{:?}", NotCompared(2)));
    }
}
