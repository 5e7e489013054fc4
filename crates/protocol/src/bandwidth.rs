//! The minimum bandwidth of a link, from which deadlines for large messages are computed.

use std::num::NonZeroU32;
use std::time::Duration;

/// The rate that each link is assumed to sustain while all links are busy. Deadlines grow with the bytes at this rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bandwidth(NonZeroU32);

impl Bandwidth {
    /// The default, for a single site: 2 MiB/s.
    pub const LAN: Self = Self::new(2 << 20);
    /// For links between sites: 128 KiB/s.
    pub const WAN: Self = Self::new(128 << 10);

    /// A bandwidth of at least one byte a second.
    pub const fn new(bytes_per_second: u32) -> Self {
        match NonZeroU32::new(bytes_per_second) {
            Some(rate) => Self(rate),
            None => Self(NonZeroU32::MIN),
        }
    }

    /// The rate in bytes a second.
    pub const fn bytes_per_second(self) -> u32 {
        self.0.get()
    }

    /// The time that `bytes` take to transmit.
    pub fn transmission_time(self, bytes: usize) -> Duration {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Duration::from_secs(1).saturating_mul(bytes).checked_div(self.0.get()).unwrap_or_default()
    }
}

impl Default for Bandwidth {
    fn default() -> Self {
        Self::LAN
    }
}
