//! Decides when this replica reports its clock (R25).

use super::ExecutionStage;
use super::state::Reporter;
use pbft_crypto::SecretKey;
use pbft_message::{Authenticator, ClientId, Request, Signed, Verified};
use pbft_protocol::Now;
use pbft_protocol::service::Service;
use pbft_storage::Disk;
use std::time::Duration;

/// The shortest time between two reports. Leases that fall due close together share them.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The time after which a report that was not executed is followed by another.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A report that is further ahead of the clock, in microseconds, came from a wrong clock and is replaced.
const MAX_LEAD: u64 = 1_000_000;

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// The time until [`poll_clock_report`](Self::poll_clock_report) has a report, unless a batch is executed first.
    pub fn clock_report_timeout(&self, now: Now) -> Option<Duration> {
        // The deadlines of a state that is about to be replaced mean nothing.
        if self.transfer.is_some() {
            return None;
        }
        let executed = self.reporter.and_then(|reporter| self.executor.last_clock_report(reporter.replica));
        let due = self.report_due(now, executed.map_or(0, |timestamp| self.executor.reported_clock(timestamp)))?;
        let pause = self.reporter.and_then(|reporter| reporter.sent).map_or(Duration::ZERO, |(timestamp, at)| {
            at.saturating_add(if executed == Some(timestamp) { MIN_INTERVAL } else { RETRY_INTERVAL }).saturating_sub(now.monotonic)
        });
        Some(Duration::from_micros(due.saturating_sub(now.wall)).max(pause))
    }

    /// The wall time from which a report would help, given the last executed one.
    fn report_due(&self, now: Now, reported: u64) -> Option<u64> {
        let is_ahead = |clock: u64| clock > now.wall.saturating_add(MAX_LEAD);
        // The service may have set deadlines by the wrong clock, and learns of the correction only from a report.
        let was_set_back = self.reporter.is_some_and(|reporter| is_ahead(reporter.highest_clock));
        if is_ahead(reported) || (was_set_back && self.executor.next_deadline().is_some()) {
            return Some(now.wall);
        }
        // A replica that has passed the deadline waits for the others. Repeating the reports of a clock that is far ahead would
        // fill its window of timestamps, and no later correction could be ordered (R8).
        self.executor.next_deadline().filter(|deadline| reported < *deadline || self.executor.certified_clock() >= *deadline)
    }

    /// A report for [`Replica::handle_request`](pbft_protocol::agreement::Replica::handle_request), if one is due. `key` is this
    /// replica's signing key.
    pub fn poll_clock_report(
        &mut self,
        now: Now,
        authenticator: &Authenticator,
        key: &SecretKey,
    ) -> Option<Verified<Signed<Request>>> {
        let replica = ClientId(key.public());
        let reporter = self.reporter.get_or_insert(Reporter { replica, sent: None, highest_clock: 0 });
        reporter.highest_clock = reporter.highest_clock.max(now.wall);
        self.clock_report_timeout(now).filter(Duration::is_zero)?;
        let request = self.executor.clock_report(replica, now.wall);
        self.sign_report(now, request, authenticator, key)
    }

    /// Signs a report of any kind. Each states the clock, so no clock report is needed for a while.
    pub(super) fn sign_report(
        &mut self,
        now: Now,
        request: Request,
        authenticator: &Authenticator,
        key: &SecretKey,
    ) -> Option<Verified<Signed<Request>>> {
        let sent = Some((request.timestamp, now.monotonic));
        self.reporter = Some(Reporter { replica: request.client, sent, highest_clock: now.wall });
        authenticator.verify_requests(vec![authenticator.sign_request(request, key)]).pop()?.ok()
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests;
