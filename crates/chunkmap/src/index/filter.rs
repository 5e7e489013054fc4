//! A blocked Bloom filter (Putze et al., 2007), which lets a lookup skip most tables that lack its key.
//!
//! The hash has no secret, because all replicas must build the same filter. Chosen keys can therefore pass it, which costs a lookup
//! one block for each run of the index.

/// Each key sets five bits in one word of 64.
const BITS_SET: u32 = 5;
const KEYS_PER_WORD: usize = 5;

/// The hash of a key. A lookup computes it once for all filters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    selector: usize,
    bits: u64,
}

impl Probe {
    pub fn new(key: &[u8]) -> Self {
        // A CRC is linear, so similar keys need a multiplication to spread. The factor is 2^64 divided by the golden ratio.
        let mix = |hash: u64| (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let first = mix(crc32c::crc32c(key).into());
        let second = mix(first);
        let bits = (1..=BITS_SET).fold(0, |bits, index| bits | 1 << (second.rotate_left(index.wrapping_mul(6)) & 63));
        Self { selector: (first >> 32) as usize, bits }
    }

    /// Whether the key may be among those of the filter.
    pub fn passes(self, filter: &[u8]) -> bool {
        let (words, _) = filter.as_chunks();
        words.get(self.word(words.len())).is_none_or(|word| u64::from_le_bytes(*word) & self.bits == self.bits)
    }

    fn word(self, count: usize) -> usize {
        self.selector.checked_rem(count).unwrap_or(0)
    }
}

pub(super) fn build<'a>(keys: impl ExactSizeIterator<Item = &'a [u8]>) -> Vec<u8> {
    let count = keys.len().div_ceil(KEYS_PER_WORD);
    let mut words = vec![0_u64; count];
    for probe in keys.map(Probe::new) {
        if let Some(word) = words.get_mut(probe.word(count)) {
            *word |= probe.bits;
        }
    }
    words.into_iter().flat_map(u64::to_le_bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_of_a_filter_pass_and_under_two_percent_of_the_others() {
        let keys: Vec<String> = (0..10_000).map(|number| format!("/registry/pods/{number:08}")).collect();
        let filter = build(keys.iter().step_by(2).map(String::as_bytes));
        let passing = |first| keys.iter().skip(first).step_by(2).filter(|key| Probe::new(key.as_bytes()).passes(&filter)).count();
        assert_eq!(passing(0), 5_000);
        assert!(passing(1) < 100, "{} of 5,000 absent keys pass", passing(1));
    }
}
