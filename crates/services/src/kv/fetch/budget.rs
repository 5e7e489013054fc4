//! The work that one step of a fetch may do.

use pbft_chunkmap::Sizes;

/// The sizes of pages and steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) struct Budget {
    /// A page exceeds this only if it has a single entry or event. All replicas must use the same.
    pub(super) page_bytes: usize,
    /// A step ends after this many keys, or once it has read this many bytes.
    pub step_keys: usize,
    pub step_bytes: usize,
}

impl Budget {
    /// Reading a value counts as at least this many bytes of a step, because it may need the disk.
    pub const MIN_READ_BYTES: usize = 2 << 10;

    /// A store with the small chunks of a simulation has small pages and steps too.
    pub fn new(sizes: Sizes, max_result_bytes: usize) -> Self {
        if [Sizes::STANDARD, Sizes::STANDARD.for_values_in_metadata()].contains(&sizes) {
            Self { page_bytes: max_result_bytes.min(1536 << 10), step_keys: 2048, step_bytes: 256 << 10 }
        } else {
            Self { page_bytes: 256, step_keys: 3, step_bytes: 4 << 10 }
        }
    }

    /// The budget of an answer to a watch, which takes one step and comes from every replica (R26).
    pub fn for_answer(self) -> Self {
        Self { page_bytes: self.step_bytes, step_keys: self.step_keys.saturating_mul(8), step_bytes: usize::MAX }
    }

    /// Whether a page that holds `used` bytes takes `added` more.
    pub const fn has_room(self, used: usize, added: usize) -> bool {
        used == 0 || used.saturating_add(added) <= self.page_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_programs_store_has_pages_as_large_as_any_other() {
        assert_eq!(Budget::new(Sizes::STANDARD.for_values_in_metadata(), 4 << 20), Budget::new(Sizes::STANDARD, 4 << 20));
    }
}
