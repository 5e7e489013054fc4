//! The measurements with which a backup detects a slow primary (R18). `slow_primary` takes them.

use pbft_message::{ClientId, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

/// The tolerance in commit latencies. This is ample: relaying and proposing take as many messages as a commit, and fewer syncs.
pub(super) const LATENCY_FACTOR: u32 = 4;

/// Number of recent intervals considered, each as long as the tolerance, so that a single pause causes no suspicion.
const MAX_INTERVALS: usize = 16;
/// Number of those intervals in which a primary must waste time to be suspected.
const SLOW_THRESHOLD: usize = 8;

/// A backup's measurements of the primary in the current view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PrimaryMonitor {
    /// The start of the view. Waiting times count from here at the earliest.
    pub began: Duration,
    /// The request being timed.
    pub(super) probe: Option<Probe>,
    /// The start of the current period in which a request waits and no batch is in flight.
    pub(super) idle_since: Option<Duration>,
    /// The smoothed time from accepting a proposal to committing it, which reflects network and disk speed.
    pub(super) commit_latency: Duration,
    /// The start of each recent interval, and whether time was wasted in it. Empty while none was wasted.
    intervals: VecDeque<(Duration, bool)>,
}

/// A request that the backup relays to the primary and then times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Probe {
    pub client: ClientId,
    pub timestamp: Timestamp,
    /// The time of the first relay.
    pub since: Duration,
    /// The time of the latest relay. It is repeated when nothing is in flight, because the primary then has space for it.
    pub repeated: Duration,
    /// The estimated transmission time.
    pub transit: Duration,
    /// The number of requests of the same client proposed since the first relay.
    pub others: usize,
}

impl Probe {
    /// The time by which the request has reached the primary, unless it was lost.
    pub(super) fn arrived(&self) -> Duration {
        self.repeated.saturating_add(self.transit)
    }
}

impl PrimaryMonitor {
    /// The time that a request may wait without reason. Its bounds are fractions of the timeout and double with it, so a network
    /// that is slower than expected does not cause endless view changes.
    pub fn tolerance(&self, timeout: Duration) -> Duration {
        let [min, max] = [16, 2].map(|part| timeout.checked_div(part).unwrap_or_default());
        self.commit_latency.saturating_mul(LATENCY_FACTOR).clamp(min, max)
    }

    /// Resets the measurements for a new view, except the commit latency.
    pub fn begin(&mut self, now: Duration) {
        *self = Self { began: now, commit_latency: self.commit_latency, ..Self::default() };
    }

    /// The smoothed time from accepting a proposal to committing it.
    pub const fn commit_latency(&self) -> Duration {
        self.commit_latency
    }

    pub(super) fn record_latency(&mut self, took: Duration) {
        self.commit_latency = self.commit_latency.saturating_mul(7).saturating_add(took).checked_div(8).unwrap_or_default();
    }

    /// The time for which nothing has been in flight although the primary has the probe.
    pub(super) fn idle_for(&self, now: Duration) -> Duration {
        let since = self.idle_since.zip(self.probe.as_ref()).map(|(idle, probe)| idle.max(probe.arrived()));
        now.saturating_sub(since.unwrap_or(now))
    }

    pub(super) fn record(&mut self, now: Duration, tolerance: Duration, wasted: bool) {
        match self.intervals.back_mut() {
            Some((began, seen)) if now < began.saturating_add(tolerance) => *seen |= wasted,
            None if !wasted => return,
            _ => self.intervals.push_back((now, wasted)),
        }
        if self.intervals.len() > MAX_INTERVALS {
            self.intervals.pop_front();
        }
        if self.wasted_intervals() == 0 {
            self.intervals.clear();
        }
    }

    /// Drops the intervals that began before `time`.
    pub(super) fn forget_before(&mut self, time: Duration) {
        while self.intervals.pop_front_if(|(began, _)| *began < time).is_some() {}
    }

    fn wasted_intervals(&self) -> usize {
        self.intervals.iter().filter(|(_, wasted)| *wasted).count()
    }

    /// Whether the primary wastes time often enough to be suspected.
    pub fn is_slow(&self) -> bool {
        self.wasted_intervals() >= SLOW_THRESHOLD
    }
}
