//! The current time as an input to the core, and an estimate of transmission times.

use std::time::Duration;

/// The assumed minimum bandwidth. Retransmissions wait at least this long per byte, so as not to congest a slow network.
const BYTES_PER_SECOND: u32 = 2 << 20;

/// The time that `bytes` take to transmit at the assumed minimum bandwidth.
pub(crate) fn transmission_time(bytes: usize) -> Duration {
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    Duration::from_secs(1).saturating_mul(bytes).checked_div(BYTES_PER_SECOND).unwrap_or_default()
}

/// The current time, supplied by the caller: the core has no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Time since an arbitrary start. It never decreases, and drives all timers.
    pub monotonic: Duration,
    /// Microseconds since 1970. It may jump, and is used only to propose and check batch times (R3).
    pub wall: u64,
}
