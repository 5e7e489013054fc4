//! The verified pages around the last short reads.
//!
//! Keys that were written together have their values in the same page. A scan of them thus reads and checks each page once, and
//! adds only one value of each page to the cache of parts.

use super::format;
use pbft_chunkmap::Bytes;
use pbft_crypto::Digest;
use std::ops::Range;

/// The longest read whose pages are kept.
pub const MAX_SHORT_BYTES: usize = 1 << 10;
/// A short read spans at most two pages.
const PLACE_BYTES: u64 = 8 << 10;
/// Few enough that the pages stay in the processor's cache.
const MAX_PLACES: u64 = 64;

/// The contents of consecutive pages of a chunk.
pub struct Pages {
    pub digest: Digest,
    pub offset: usize,
    pub contents: Vec<u8>,
}

impl Pages {
    /// A part of the chunk, if these pages hold all of it. It is a copy, so that its holder does not keep the pages in memory.
    pub fn copy_part(&self, range: &Range<usize>) -> Option<Bytes> {
        let start = range.start.checked_sub(self.offset)?;
        let end = range.end.checked_sub(self.offset)?;
        self.contents.get(start..end).map(Bytes::copy_from_slice)
    }
}

/// The chunk and the last page of a read select its place, and its pages displace any others there.
#[derive(Default)]
pub struct LastPages(Vec<Option<Pages>>);

impl LastPages {
    /// As many places as fit in this memory.
    pub fn within(bytes: u64) -> Self {
        let places = (bytes / PLACE_BYTES).min(MAX_PLACES);
        Self((0..places).map(|_| None).collect())
    }

    pub fn max_bytes(&self) -> u64 {
        PLACE_BYTES.saturating_mul(self.0.len() as u64)
    }

    pub fn get(&self, digest: &Digest, range: &Range<usize>) -> Option<Bytes> {
        if range.len() > MAX_SHORT_BYTES {
            return None;
        }
        let pages = self.0.get(self.place_of(digest, range))?.as_ref()?;
        if pages.digest == *digest { pages.copy_part(range) } else { None }
    }

    /// Keeps the pages that were read for `range`.
    pub fn insert(&mut self, range: &Range<usize>, pages: Pages) {
        let index = self.place_of(&pages.digest, range);
        if let Some(place) = self.0.get_mut(index) {
            *place = Some(pages);
        }
    }

    fn place_of(&self, digest: &Digest, range: &Range<usize>) -> usize {
        let [first, ..] = *digest.as_bytes();
        format::last_page_of(range).wrapping_add(first.into()).checked_rem(self.0.len()).unwrap_or(0)
    }
}
