//! The result of a lookup.

use crate::index::Pointer;
use crate::log::{Extent, Log};
use crate::{Chunk, Error};
use bytes::Bytes;

/// A key of a map with its metadata. The value is read only on request.
///
/// An entry borrows its map, because a write may move the value.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    log: &'a Log,
    pointer: Pointer,
    record: Extent,
}

impl<'a> Entry<'a> {
    /// Returns `None` if the pointer marks a removal.
    pub(crate) fn new(log: &'a Log, pointer: Pointer) -> Option<Self> {
        Some(Self { log, record: pointer.record()?, pointer })
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        self.pointer.key()
    }

    /// The metadata, which the index holds.
    pub fn metadata(&self) -> &[u8] {
        self.pointer.metadata()
    }

    /// The length of the value, which the index holds too.
    pub const fn value_len(&self) -> usize {
        self.record.value_bytes
    }

    /// Reads the value from the log. The result may share a whole segment's memory, so copy a value to keep it.
    pub fn value(&self) -> Result<Bytes, Error> {
        self.log.value(self.record)
    }

    /// Announces that the value will be read soon.
    #[doc(hidden)]
    pub fn prefetch(&self) {
        self.log.prefetch(self.record);
    }

    /// The stored chunk and the value's offset in it, if the chunk holds nothing but this entry. A caller can keep the value by
    /// keeping that chunk, without copying or hashing it.
    #[doc(hidden)]
    pub fn own_chunk(&self) -> Option<(&'a Chunk, usize)> {
        Some((self.log.own_chunk(self.record)?, self.record.record_bytes.saturating_sub(self.record.value_bytes)))
    }
}

/// A key that a scan has passed.
#[derive(Clone, Debug)]
pub struct Scanned<'a> {
    /// The length of the key.
    pub key_len: usize,
    /// `None` if the key has been removed.
    pub entry: Option<Entry<'a>>,
}
