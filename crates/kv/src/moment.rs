//! [`Moment`], from which the age of a lease's renewal or of a cluster's answer is measured.

use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// A reading of both clocks: the monotonic one stops while the machine is suspended, and the wall clock can be set back.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub monotonic: Instant,
    pub wall: SystemTime,
}

impl Moment {
    pub fn now() -> Self {
        Self { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    /// The longer of the times that have passed on the two clocks.
    pub fn elapsed(self) -> Duration {
        self.monotonic.elapsed().max(self.wall.elapsed().unwrap_or_default())
    }

    /// Whether less than `age` has passed. It is false if the wall clock reads earlier than this moment, which may hide a suspension.
    pub fn is_within(self, age: Duration) -> bool {
        let is_set_back = self.wall.elapsed().is_err();
        !is_set_back && self.elapsed() < age
    }
}
