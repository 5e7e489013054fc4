//! Deadlines that grow with the bytes in transit (R10, R24).

use super::flights::Flights;
use crate::agreement::context::Context;
use crate::agreement::epoch::state::Epochs;
use crate::agreement::ordering::state::Ordering;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::timers::{Timer, Timers};
use crate::agreement::view_change::monitor::PrimaryMonitor;
use crate::agreement::view_change::state::ViewChanges;
use std::time::Duration;

/// Computes the deadlines that no timer holds.
pub(crate) struct Deadlines<'a> {
    pub context: &'a Context,
    pub ordering: &'a Ordering,
    pub requests: &'a RequestPool,
    pub monitor: &'a PrimaryMonitor,
    pub flights: &'a Flights,
    pub view_changes: &'a ViewChanges,
    pub epochs: &'a Epochs,
    pub timers: &'a Timers,
}

impl Deadlines<'_> {
    /// The time at which the oldest watched request makes this backup suspect the primary. `None` if it already does.
    pub fn watched_deadline(&self) -> Option<Duration> {
        let exempt = !self.context.is_voting() || self.view_changes.suspicion.is_some() || self.timers.runs(Timer::CatchUp);
        if !self.context.active || self.context.is_primary() || exempt {
            return None;
        }
        self.request_deadline()
    }

    /// The time at which the oldest watched request, or the padding to the end of the epoch (R22), is late.
    pub fn request_deadline(&self) -> Option<Duration> {
        let padding = self.ending_since().map(|since| self.deadline_for_wait(since));
        self.oldest_request_deadline().into_iter().chain(padding).min()
    }

    /// The start of a backup's wait for the next sequence number before the end.
    fn ending_since(&self) -> Option<Duration> {
        let ending = self.epochs.ending.filter(|ending| self.ordering.frontier < ending.end)?;
        Some(ending.progress.1.max(self.monitor.began))
    }

    fn oldest_request_deadline(&self) -> Option<Duration> {
        let (since, bytes) = self.requests.oldest_watched()?;
        Some(self.deadline_for_wait(since).saturating_add(self.context.relay_time(bytes)))
    }

    pub fn deadline_for_wait(&self, since: Duration) -> Duration {
        since.saturating_add(self.context.timeout()).saturating_add(self.flights.excused(since, self.context.now.monotonic))
    }
}
