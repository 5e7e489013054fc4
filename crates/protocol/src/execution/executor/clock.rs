//! Clock reports, with which replicas certify that a deadline of the service has passed (R25).
//!
//! A report is a request signed with a replica's own key, whose timestamp is that replica's clock. It is ordered, timed and
//! deduplicated like a client's. A replica gets its entry in the client table with its first report.

use super::Executor;
use crate::execution::window::RequestWindow;
use crate::service::Service;
use pbft_message::{ClientId, ClientRole, ClientStatus, Timestamp};

impl<S: Service> Executor<S> {
    /// The time, in microseconds since 1970, from which replicas should report their clocks.
    pub fn next_deadline(&self) -> Option<u64> {
        self.service.next_deadline()
    }

    /// The timestamp of the last request of `replica` that was executed.
    pub fn last_clock_report(&self, replica: ClientId) -> Option<Timestamp> {
        self.clients.last_executed(replica)
    }

    /// The signing keys that may report: the current replicas, if the service has deadlines.
    fn reporters(&self) -> impl Iterator<Item = ClientId> {
        self.genesis.replicas.iter().filter(|_| self.service.uses_clock()).map(|entry| ClientId(entry.signing_key))
    }

    pub(super) fn is_reporter(&self, client: ClientId) -> bool {
        self.reporters().any(|reporter| reporter == client)
    }

    /// An empty window for each replica that may report.
    pub(super) fn reporter_windows(&self) -> impl Iterator<Item = (ClientId, RequestWindow)> {
        self.reporters().map(|reporter| (reporter, RequestWindow::new(self.genesis.parameters.requests_in_flight)))
    }

    /// Gives a replica its entry in the client table, if it has none.
    pub(super) fn admit_reporter(&mut self, client: ClientId) {
        if self.is_reporter(client) && self.clients.status(client).is_none() {
            self.clients.put(client, ClientStatus::Client { transport_key: client.0, role: ClientRole::Read });
        }
    }

    /// The (f+1)-th highest of the replicas' last reports, or 0. A correct replica's clock has reached it.
    pub fn certified_clock(&self) -> u64 {
        let mut clocks: Vec<Timestamp> = self.reporters().filter_map(|reporter| self.last_clock_report(reporter)).collect();
        clocks.sort_unstable();
        clocks.into_iter().rev().nth(self.genesis.max_faulty()).map_or(0, |clock| clock.0)
    }

    pub(super) fn advance_clock(&mut self) {
        let clock = self.certified_clock();
        if clock > 0 {
            self.service.advance_clock(clock, self.time);
        }
    }
}
