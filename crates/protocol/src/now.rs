//! The current time as an input to the core.

use std::time::Duration;

/// The current time, supplied by the caller: the core has no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Time since an arbitrary start. It never decreases, and drives all timers.
    pub monotonic: Duration,
    /// Microseconds since 1970. It may jump, and is used only to propose and check batch times (R3).
    pub wall: u64,
}
