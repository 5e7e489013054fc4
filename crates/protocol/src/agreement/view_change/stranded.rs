//! Decides when the others move up to a peer that waits alone in the next view (R10).
//!
//! A faulty peer can pretend to be stranded, in order to replace correct primaries. A view must therefore reach an age, the *hold*,
//! that grows each time that the same peer is stranded.

use pbft_message::View;
use std::time::Duration;

/// The hold for a peer's first, second, third and any further time, in base timeouts.
const HOLDS: [u32; 4] = [4, 32, 256, MAX_HOLD];
const MAX_HOLD: u32 = 2048;
/// A view that lasts this many base timeouts clears a peer's record.
const FORGET_AFTER: u32 = 4 * MAX_HOLD;

/// The times that one peer has been stranded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Strandings {
    count: usize,
    latest: Option<Stranding>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Stranding {
    view: View,
    first_seen: Duration,
    is_counted: bool,
}

impl Strandings {
    /// Notes that the peer waits for `view`, and returns its hold. Returns `None` during the first base timeout, because in an
    /// ordinary view change, some replica is always the first to leave.
    pub fn observe(&mut self, view: View, now: Duration, base_timeout: Duration) -> Option<Duration> {
        let latest = match &mut self.latest {
            Some(latest) if latest.view == view => latest,
            other => other.insert(Stranding { view, first_seen: now, is_counted: false }),
        };
        if now.saturating_sub(latest.first_seen) < base_timeout {
            return None;
        }
        if !latest.is_counted {
            latest.is_counted = true;
            self.count = self.count.saturating_add(1);
        }
        let hold = HOLDS.get(self.count.saturating_sub(1)).unwrap_or(&MAX_HOLD);
        Some(base_timeout.saturating_mul(*hold))
    }

    pub fn forget_after_long_view(&mut self, view_age: Duration, base_timeout: Duration) {
        if view_age >= base_timeout.saturating_mul(FORGET_AFTER) {
            self.count = 0;
        }
    }
}
