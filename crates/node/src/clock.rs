//! The source of monotonic and wall-clock time.

use pbft_protocol::Now;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A replica's clock. All threads use copies of one clock, so their monotonic times are comparable.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Instant);

impl Clock {
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// A clock whose monotonic time stays at zero, because its origin lies in the future.
    #[cfg(test)]
    pub fn frozen() -> Self {
        Self(Instant::now() + Duration::from_secs(86_400))
    }

    pub fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    pub fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { monotonic: self.0.elapsed(), wall: u64::try_from(wall.as_micros()).unwrap_or(u64::MAX) }
    }
}

pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
