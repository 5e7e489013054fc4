//! Remembers the index's last lookup, because a write usually follows one or two lookups of its key.

#![allow(
    clippy::disallowed_types,
    reason = "nothing waits for this lock; a `RefCell` would keep the released store from being `Sync`"
)]

use super::Pointer;
use crate::Error;
use std::sync::{Mutex, PoisonError};

/// The last key that was looked up, with its newest pointer. It saves time, and never changes a result.
#[derive(Debug, Default)]
pub(super) struct LastLookup(Mutex<Remembered>);

#[derive(Debug, Default)]
struct Remembered {
    key: Vec<u8>,
    /// `None` if nothing is remembered.
    found: Option<Option<Pointer>>,
}

impl LastLookup {
    /// The remembered result for `key`, or else that of `look_up`.
    pub fn get_or(&self, key: &[u8], look_up: impl FnOnce() -> Result<Option<Pointer>, Error>) -> Result<Option<Pointer>, Error> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = last.found.as_ref().filter(|_| last.key == key) {
            return Ok(found.clone());
        }
        let found = look_up()?;
        key.clone_into(&mut last.key);
        last.found = Some(found.clone());
        Ok(found)
    }

    /// Forgets the result. Call it whenever the index changes.
    pub fn forget(&mut self) {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).found = None;
    }
}
