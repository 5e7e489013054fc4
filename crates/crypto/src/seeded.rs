//! The seeded random number generator of the simulator, the Byzantine strategies and the tests. Not for keys.
//!
//! Recorded seeds replay only while each method draws the same numbers, so the sampling is defined here and not by `rand`,
//! whose methods may change their output between versions.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use std::collections::BTreeSet;
use std::time::Duration;

/// A deterministic generator: equal seeds give equal numbers on every platform.
#[derive(Clone, Debug)]
pub struct Rng(ChaCha8Rng);

impl Rng {
    /// The generator for `seed`.
    pub fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// One of many independent generators for `seed`, such as one per view.
    pub fn for_stream(seed: u64, stream: u64) -> Self {
        let mut rng = Self::new(seed);
        rng.0.set_stream(stream);
        rng
    }

    /// A new generator seeded from this one. Drawing from either does not shift the other.
    pub fn fork(&mut self) -> Self {
        Self::new(self.next_u64())
    }

    /// The next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number in `0..bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64().checked_rem(bound).unwrap_or(0)
    }

    /// An index in `0..length`, or 0 if `length` is 0.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// A number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low.saturating_add(self.below(high.saturating_sub(low).saturating_add(1)))
    }

    /// A duration of `low..=high` microseconds.
    pub fn micros(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_micros(self.between(low, high))
    }

    /// True with a probability of `chance` in 100.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    /// True with a probability of `chance` in 1,000.
    pub fn permille(&mut self, chance: u64) -> bool {
        self.below(1000) < chance
    }

    /// One of `items`, or `None` if there are none.
    pub fn choose<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.index(items.len()))
    }

    /// One element of a non-empty array.
    #[expect(clippy::indexing_slicing, reason = "the index is below N, which is not 0")]
    pub fn pick<T: Copy, const N: usize>(&mut self, items: &[T; N]) -> T {
        const { assert!(N > 0) };
        items[self.index(N)]
    }

    /// `count` of the `items`, or all if there are fewer.
    pub fn subset<T: Ord>(&mut self, mut items: Vec<T>, count: usize) -> BTreeSet<T> {
        self.shuffle(&mut items);
        items.into_iter().take(count).collect()
    }

    /// Puts `items` in a random order (Fisher-Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last.saturating_add(1)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Rng;
    use std::collections::BTreeSet;

    #[test]
    fn the_seed_determines_the_numbers() {
        let draw = |mut rng: Rng| [(); 8].map(|()| rng.next_u64());
        assert_eq!(draw(Rng::new(1)), draw(Rng::new(1)));
        assert_ne!(draw(Rng::new(1)), draw(Rng::new(2)));
        assert_ne!(draw(Rng::new(1)), draw(Rng::new(1).fork()));
        assert_ne!(draw(Rng::for_stream(1, 2)), draw(Rng::for_stream(1, 3)));
    }

    #[test]
    fn ranges_include_exactly_their_bounds() {
        let mut rng = Rng::new(1);
        assert_eq!((0..200).map(|_| rng.below(3)).collect::<BTreeSet<_>>(), [0, 1, 2].into());
        assert_eq!((0..200).map(|_| rng.between(5, 7)).collect::<BTreeSet<_>>(), [5, 6, 7].into());
        assert_eq!(rng.below(0), 0);
        assert_eq!((rng.subset(vec![1, 2, 3], 2).len(), rng.subset(vec![1], 2).len()), (2, 1));
        assert_eq!(rng.choose::<u8>(&[]), None);
    }

    #[test]
    fn shuffle_reaches_every_permutation() {
        let mut rng = Rng::new(1);
        let shuffled = (0..200).map(|_| {
            let mut items = [1, 2, 3];
            rng.shuffle(&mut items);
            items
        });
        let all = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];
        assert_eq!(shuffled.collect::<BTreeSet<_>>(), all.into());
    }
}
