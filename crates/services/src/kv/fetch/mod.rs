//! Builds the pages of large reads in short steps (R34).
//!
//! A page describes past revisions, and ends by its contents alone. So all replicas give the same one, however many batches they
//! execute between the steps.

mod counts;
mod events;
mod first;
mod outline;
mod question;
mod range;
mod rank;

pub(super) use counts::Counts;
pub(super) use events::{EventsJob, MAX_INDEXED_KEYS, event_of};
pub(super) use first::FirstJob;
pub use outline::Outline;
pub(super) use outline::OutlineJob;
pub use question::{EventsQuestion, FetchQuestion, RangeEvents};
pub(super) use range::RangeJob;
pub use rank::Rank;

use pbft_chunkmap::Sizes;

/// The sizes of pages and steps.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    /// A page exceeds this only if it has a single entry or event. All replicas must use the same.
    page_bytes: usize,
    /// A step ends after this many keys, or once it has read this many bytes.
    pub step_keys: usize,
    pub step_bytes: usize,
}

impl Budget {
    /// Reading a value counts as at least this many bytes of a step, because it may need the disk.
    pub const MIN_READ_BYTES: usize = 2 << 10;

    /// A store with the small chunks of a simulation has small pages and steps too.
    pub fn new(sizes: Sizes, max_result_bytes: usize) -> Self {
        if sizes == Sizes::STANDARD {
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
