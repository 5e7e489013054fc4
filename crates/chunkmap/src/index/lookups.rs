//! Remembers the index's recent lookups, because a write usually follows a lookup of its key, directly or within one batch.

#![allow(
    clippy::disallowed_types,
    reason = "nothing waits for this lock; a `RefCell` would keep the released store from being `Sync`"
)]

use super::Pointer;
use crate::Error;
use bytes::Bytes;
use std::sync::{Mutex, PoisonError};

/// A key's hash selects its place, and the key displaces any other there. Most of a thousand keys keep theirs.
const PLACES: usize = 4096;
/// All longer keys share one place, which bounds the memory.
const MAX_SHORT_KEY_BYTES: usize = 256;

/// The results of recent lookups. They save time, and never change a result.
#[derive(Debug)]
pub(super) struct Lookups(Mutex<Vec<Remembered>>);

/// The bytes are copies, because a pointer would keep a whole block or table in memory.
#[derive(Clone, Debug, Default)]
struct Remembered {
    /// The encoding of the key's pointer, or only the key if it has no value.
    bytes: Vec<u8>,
    /// The start of the key in the bytes, or `None` if nothing is remembered.
    key_offset: Option<usize>,
}

impl Remembered {
    fn is_for(&self, key: &[u8]) -> bool {
        self.key_offset.and_then(|offset| self.bytes.get(offset..)) == Some(key)
    }

    fn pointer(&self) -> Result<Option<Pointer>, Error> {
        if self.key_offset == Some(0) {
            return Ok(None);
        }
        Pointer::decode(Bytes::copy_from_slice(&self.bytes)).map(Some)
    }

    fn set(&mut self, key: &[u8], pointer: Option<&Pointer>) {
        pointer.map_or(key, Pointer::encoding).clone_into(&mut self.bytes);
        self.key_offset = self.bytes.len().checked_sub(key.len());
    }
}

impl Lookups {
    pub fn new() -> Self {
        Self(Mutex::new(vec![Remembered::default(); PLACES]))
    }

    /// The remembered result for `key`, or else that of `look_up`.
    pub fn get_or(&self, key: &[u8], look_up: impl FnOnce() -> Result<Option<Pointer>, Error>) -> Result<Option<Pointer>, Error> {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(remembered) = places.get_mut(place_of(key)) else { return look_up() };
        if remembered.is_for(key) {
            return remembered.pointer();
        }
        let found = look_up()?;
        remembered.set(key, found.as_ref());
        Ok(found)
    }

    /// Forgets a key's result. Call it whenever the key is written.
    pub fn forget(&mut self, key: &[u8]) {
        let places = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(remembered) = places.get_mut(place_of(key)) {
            remembered.key_offset = None;
        }
    }
}

fn place_of(key: &[u8]) -> usize {
    if key.len() > MAX_SHORT_KEY_BYTES { 0 } else { crc32c::crc32c(key) as usize % PLACES }
}
