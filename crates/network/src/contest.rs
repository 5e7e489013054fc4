//! Remembers that two processes have recently used one key.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The name under which counters and status reports show a key that two processes use.
pub const KEY_USED_TWICE: &str = "key_used_twice";
/// The same for the process that its peers refuse.
pub const OWN_KEY_USED_TWICE: &str = "own_key_used_twice";
/// A key counts as used twice for this long after a refusal. A running clone tries again at least every 2 s.
const CONTEST_DURATION: Duration = Duration::from_secs(10);

/// The time at which a second process was last refused in favour of a connection.
#[derive(Debug, Default)]
pub(crate) struct Contest(Mutex<Option<Instant>>);

impl Contest {
    pub fn record(&self) {
        *self.lock() = Some(Instant::now());
    }

    pub fn is_recent(&self) -> bool {
        self.lock().is_some_and(|refused| refused.elapsed() < CONTEST_DURATION)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
