//! Decides when this replica reports its clock (R25).

use super::Execution;
use pbft_crypto::SecretKey;
use pbft_message::{Authenticator, Blobs, ClientId, Request, Signed, Timestamp, Verified};
use pbft_protocol::Now;
use pbft_protocol::service::Service;
use pbft_storage::Disk;
use std::time::Duration;

/// The shortest time between two reports. Leases that fall due close together share them.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The time after which a report that was not executed is followed by another.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// This replica's last report.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentReport {
    replica: ClientId,
    timestamp: Timestamp,
    at: Duration,
}

impl<S: Service, D: Disk> Execution<S, D> {
    /// The time until [`poll_clock_report`](Self::poll_clock_report) has a report, unless a batch is executed first.
    pub fn clock_report_timeout(&self, now: Now) -> Option<Duration> {
        // The deadlines of a state that is about to be replaced mean nothing.
        let deadline = self.executor.next_deadline().filter(|_| self.transfer.is_none())?;
        let pause = self.clock_report.map_or(Duration::ZERO, |SentReport { replica, timestamp, at }| {
            let is_executed = self.executor.last_clock_report(replica) == Some(timestamp);
            at.saturating_add(if is_executed { MIN_INTERVAL } else { RETRY_INTERVAL }).saturating_sub(now.monotonic)
        });
        Some(Duration::from_micros(deadline.saturating_sub(now.wall)).max(pause))
    }

    /// A report for [`Replica::handle_request`](pbft_protocol::agreement::Replica::handle_request), if a deadline of the service
    /// has passed. `key` is this replica's signing key.
    pub fn poll_clock_report(
        &mut self,
        now: Now,
        authenticator: &Authenticator,
        key: &SecretKey,
    ) -> Option<Verified<Signed<Request>>> {
        self.clock_report_timeout(now).filter(Duration::is_zero)?;
        let (replica, timestamp) = (ClientId(key.public()), Timestamp(now.wall));
        self.clock_report = Some(SentReport { replica, timestamp, at: now.monotonic });
        let request = Request { client: replica, timestamp, operations: Blobs::new(&[b"clock"]) };
        authenticator.verify_requests(vec![authenticator.sign_request(request, key)]).pop()?.ok()
    }
}
