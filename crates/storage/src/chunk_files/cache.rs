//! The cache of the parts of chunks that were read recently.

use pbft_chunkmap::Bytes;
use pbft_crypto::Digest;
use quick_cache::Weighter;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use rustc_hash::FxBuildHasher;
use std::ops::Range;

/// The memory of a cached part beyond its bytes.
const ENTRY_OVERHEAD: u64 = 160;

pub type Part = (Digest, Range<usize>);

/// The hasher has no random key, so that a simulated run makes the same reads every time. It can be a simple one, because a digest
/// is already evenly spread.
pub type PartCache = Cache<Part, Bytes, BySize, FxBuildHasher>;

#[derive(Clone, Debug)]
pub struct BySize;

impl Weighter<Part, Bytes> for BySize {
    fn weight(&self, _part: &Part, bytes: &Bytes) -> u64 {
        (bytes.len() as u64).saturating_add(ENTRY_OVERHEAD)
    }
}

pub fn with_capacity(bytes: u64) -> PartCache {
    Cache::with(bytes, BySize, FxBuildHasher, DefaultLifecycle::default())
}
