//! The time for which the executor thread answers reads or queries before it looks for the next batch (R19).

use crate::clock::Clock;
use std::time::Duration;

const LENGTH: Duration = Duration::from_millis(1);

/// A slice that is running. The answer during which it ends is still finished.
#[derive(Clone, Copy)]
pub struct TimeSlice {
    clock: Clock,
    /// The monotonic time of its start.
    pub began: Duration,
}

impl TimeSlice {
    pub fn begin(clock: Clock) -> Self {
        Self { clock, began: clock.monotonic() }
    }

    pub fn has_ended(self) -> bool {
        self.clock.monotonic().saturating_sub(self.began) >= LENGTH
    }
}
