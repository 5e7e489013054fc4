//! An account of the time for which the primary has let work wait (R18).

use crate::agreement::timers::fraction;
use std::time::Duration;

/// The debt drains at the clock's speed divided by this and by the number of replicas. If it drained faster, a faulty primary could
/// delay each backup in turn.
const DRAIN_DIVISOR: u32 = 4;

/// A period in which the oldest wait did not change.
#[derive(Clone, Copy)]
pub(super) struct Period {
    pub start: Duration,
    pub end: Duration,
    /// The time at which that wait was due, if there was one.
    pub due: Option<Duration>,
    pub replicas: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Debt(Duration);

impl Debt {
    /// Adds the part of a period in which the wait was overdue, and drains during the rest.
    pub fn accrue(&mut self, period: Period, tolerance: Duration, max: Duration) {
        let overdue_at = period.due.map_or(period.end, |due| due.saturating_add(tolerance));
        let overdue_at = overdue_at.max(period.start).min(period.end);
        let punctual = overdue_at.saturating_sub(period.start);
        self.pay(fraction(punctual, DRAIN_DIVISOR.saturating_mul(period.replicas)));
        self.0 = self.0.saturating_add(period.end.saturating_sub(overdue_at)).min(max);
    }

    /// A payment leaves no credit, so a primary cannot save up for a long pause.
    pub const fn pay(&mut self, time: Duration) {
        self.0 = self.0.saturating_sub(time);
    }

    /// The time at which the debt reaches `limit`, if it grows from `start` on.
    pub const fn reaches(self, limit: Duration, start: Duration) -> Duration {
        start.saturating_add(limit.saturating_sub(self.0))
    }

    pub fn exceeds(self, limit: Duration) -> bool {
        self.0 > limit
    }
}
