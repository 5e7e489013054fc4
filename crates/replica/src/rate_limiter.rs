//! The bandwidth limit for serving state transfers.

use std::time::Duration;

/// Limits output to a fixed number of bytes per second, shared by all peers. Idle time earns no burst allowance.
#[derive(Debug)]
pub struct RateLimiter {
    bytes_per_second: u64,
    free_at: Duration,
}

impl RateLimiter {
    /// Creates a limiter that allows the first send immediately.
    pub const fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, free_at: Duration::ZERO }
    }

    /// The earliest time for the next send.
    pub const fn free_at(&self) -> Duration {
        self.free_at
    }

    /// Records that `bytes` were sent at `now`.
    pub fn spend(&mut self, now: Duration, bytes: u64) {
        let micros = bytes.saturating_mul(1_000_000).checked_div(self.bytes_per_second).unwrap_or(u64::MAX);
        self.free_at = self.free_at.max(now).saturating_add(Duration::from_micros(micros));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r14_each_send_delays_the_next_and_idle_time_earns_no_credit() {
        let mut rate_limiter = RateLimiter::new(1000);
        let at = Duration::from_secs;
        rate_limiter.spend(at(5), 2000);
        assert_eq!(rate_limiter.free_at(), at(7));
        rate_limiter.spend(at(6), 1000);
        assert_eq!(rate_limiter.free_at(), at(8));
        rate_limiter.spend(at(60), 500);
        assert_eq!(rate_limiter.free_at(), Duration::from_millis(60_500));
    }
}
