//! The right to change a piece of shared state.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The only handle that can change a `T`. The methods that read are defined on `T`, and those that write on `Publisher<T>`.
#[derive(Debug, Default)]
pub struct Publisher<T>(Arc<T>);

impl<T> Publisher<T> {
    pub fn new(state: T) -> Self {
        Self(Arc::new(state))
    }

    /// A handle that can only read.
    pub fn reader(&self) -> Arc<T> {
        self.0.clone()
    }
}

impl<T> Deref for Publisher<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// Ignores poisoning, because a panic in any thread stops the replica anyway.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
