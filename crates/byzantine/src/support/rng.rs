//! The seeded random number generator of the strategies.

use std::collections::BTreeSet;

/// A SplitMix64 generator. The same seed gives the same faults.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// A generator for one stream of a seed, such as one view.
    pub const fn new(seed: u64, stream: u64) -> Self {
        Self(seed ^ stream.wrapping_mul(0xD134_2543_DE82_EF95))
    }

    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A number in `0..bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64().checked_rem(bound).unwrap_or(0)
    }

    /// A random element, or `None` if the slice is empty.
    pub fn one_of<'a, T>(&mut self, of: &'a [T]) -> Option<&'a T> {
        of.get(usize::try_from(self.below(of.len() as u64)).ok()?)
    }

    /// A random subset of `count` elements, or all if there are fewer.
    pub fn choose<T: Ord>(&mut self, mut of: Vec<T>, count: usize) -> BTreeSet<T> {
        while of.len() > count {
            of.swap_remove(usize::try_from(self.below(of.len() as u64)).unwrap_or(0));
        }
        of.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_depends_only_on_seed_and_stream() {
        let draws = |seed, stream| {
            let mut rng = Rng::new(seed, stream);
            (0..20).map(|_| rng.below(1000)).collect::<Vec<_>>()
        };
        assert_eq!(draws(1, 2), draws(1, 2));
        assert_ne!(draws(1, 2), draws(1, 3));
        assert_ne!(draws(1, 2), draws(2, 2));
        assert_eq!(Rng::new(1, 1).choose((0..9).collect(), 4).len(), 4);
        assert_eq!(Rng::new(1, 1).one_of::<u8>(&[]), None);
    }
}
