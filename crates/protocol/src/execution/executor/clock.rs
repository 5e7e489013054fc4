//! Clock reports, with which replicas certify that a deadline of the service has passed (R25).
//!
//! A report is a request signed with a replica's own key, whose timestamp is that replica's clock. It is ordered, timed and
//! deduplicated like a client's. A replica gets its entry in the client table with its first report.
//!
//! A clock that runs ahead can fill the replica's window (R8) with timestamps that the corrected clock stays below for a long time.
//! If the service corrects its clock, the top bits of a timestamp are therefore an *era*, which the replica then raises.
//!
//! As a request, a report needs no new kind of proposal, and the timers already replace a primary that censors it.

use super::BatchExecutor;
use crate::execution::window::RequestWindow;
use crate::service::{Capabilities, Clock, ClockReading, ClockReports, Service};
use pbft_message::{Blobs, ClientId, ClientRole, ClientStatus, Request, RequestState, SequenceNumber, Timestamp};

/// The start of a report's operation. The sender's last executed sequence number follows it.
const REPORT_PREFIX: &[u8] = b"clock";
/// The bits of a timestamp that hold the clock, which they can until the year 2255.
const CLOCK_MASK: u64 = (1 << 53) - 1;

impl<S: Service> BatchExecutor<S> {
    /// The time, in microseconds since 1970, from which replicas should report their clocks.
    pub fn next_deadline(&self) -> Option<u64> {
        self.service.as_clock().and_then(Clock::next_deadline)
    }

    fn clock_reports(&self) -> ClockReports {
        self.service.as_clock().map_or(ClockReports::Off, Clock::clock_reports)
    }

    /// The timestamp of the last request of `replica` that was executed.
    pub fn last_clock_report(&self, replica: ClientId) -> Option<Timestamp> {
        self.clients.last_executed(replica)
    }

    /// The clock that a report with this timestamp states.
    pub fn reported_clock(&self, timestamp: Timestamp) -> u64 {
        if self.clock_reports() == ClockReports::Correctable { timestamp.0 & CLOCK_MASK } else { timestamp.0 }
    }

    /// The request with which `replica` reports that its clock reads `clock`.
    pub fn clock_report(&self, replica: ClientId, clock: u64) -> Request {
        self.report_with(replica, clock, &[REPORT_PREFIX, &self.executed.0.to_le_bytes()].concat())
    }

    /// The request with which `replica` reports anything else. It states the clock too.
    #[doc(hidden)]
    pub fn report_with(&self, replica: ClientId, clock: u64, operation: &[u8]) -> Request {
        Request { client: replica, timestamp: self.report_timestamp(replica, clock), operations: Blobs::new(&[operation]) }
    }

    fn report_timestamp(&self, replica: ClientId, clock: u64) -> Timestamp {
        if self.clock_reports() != ClockReports::Correctable {
            return Timestamp(clock);
        }
        let era = self.last_clock_report(replica).map_or(0, |last| last.0 & !CLOCK_MASK);
        let timestamp = Timestamp(era | clock.min(CLOCK_MASK));
        let is_too_old = self.request_state(replica, timestamp) == RequestState::TooOld;
        timestamp.0.checked_add(CLOCK_MASK + 1).filter(|_| is_too_old).map_or(timestamp, Timestamp)
    }

    /// The signing keys that may report: the current replicas, if the service has deadlines.
    fn reporters(&self) -> impl Iterator<Item = ClientId> {
        let may_report = self.clock_reports() != ClockReports::Off;
        self.genesis.replicas.iter().filter(move |_| may_report).map(|entry| ClientId(entry.signing_key))
    }

    pub(super) fn is_reporter(&self, client: ClientId) -> bool {
        self.reporters().any(|reporter| reporter == client)
    }

    /// An empty window for each replica that may report.
    pub(super) fn reporter_windows(&self) -> impl Iterator<Item = (ClientId, RequestWindow)> {
        self.reporters().map(|reporter| (reporter, RequestWindow::new(self.genesis.parameters.requests_in_flight)))
    }

    /// Gives a replica its entry in the client table, if it has none. It replaces that of a client which an expelled operator
    /// had added under the same key (R22).
    pub(super) fn admit_reporter(&mut self, client: ClientId) {
        if self.is_reporter(client) && !self.clients.is_replica(client) {
            self.clients.put(client, ClientStatus::Client { transport_key: client.0, role: ClientRole::Read });
        }
    }

    /// The (f+1)-th highest of the replicas' last reports, or 0. A correct replica's clock has reached it.
    pub fn certified_clock(&self) -> u64 {
        let reports = self.reporters().filter_map(|reporter| self.last_clock_report(reporter));
        let mut clocks: Vec<u64> = reports.map(|timestamp| self.reported_clock(timestamp)).collect();
        clocks.sort_unstable();
        clocks.into_iter().rev().nth(self.genesis.max_faulty()).unwrap_or(0)
    }

    /// Passes a report that has just been recorded to the service, and then the certified clock.
    pub(super) fn handle_clock_report(&mut self, report: &Request) {
        let number = report.operations.each().next().and_then(|operation| operation.strip_prefix(REPORT_PREFIX)?.try_into().ok());
        if let Some(number) = number.filter(|_| self.is_reporter(report.client)) {
            let reading = ClockReading::Report {
                replica: report.client,
                clock: self.reported_clock(report.timestamp),
                executed: SequenceNumber(u64::from_le_bytes(number)),
                epoch: self.configuration().epoch(),
                max_faulty: self.genesis.max_faulty(),
            };
            if let Some(clock) = self.service.as_clock_mut() {
                clock.observe_clock(reading);
            }
        }
        let certified = self.certified_clock();
        if let Some(clock) = self.service.as_clock_mut().filter(|_| certified > 0) {
            clock.advance_clock(certified, self.time);
        }
    }
}
