//! Decides when the others move up to a peer that waits alone in the next view (R10).
//!
//! A faulty peer can pretend to be stranded, in order to replace correct primaries. A view must therefore reach an age, the *hold*,
//! that grows each time that the same peer is stranded.

use super::hold::Hold;
use pbft_message::View;
use std::time::Duration;

/// The times that one peer has been stranded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Strandings {
    pub hold: Hold,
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
            self.hold.lengthen();
        }
        Some(self.hold.length(base_timeout))
    }
}
