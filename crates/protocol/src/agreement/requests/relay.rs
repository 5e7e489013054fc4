//! Accepting requests from clients and peers, and relaying them to the primary (R2).

use super::pool::{Admitted, RETRY_AFTER_MS, RequestPool, Source};
use super::withheld::Withheld;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Output};
use crate::agreement::rejection::Rejection;
use crate::agreement::status::peer::Peers;
use crate::agreement::transfer::send::Sender;
use pbft_message::round::MAX_REPORT_BYTES;
use pbft_message::{ClientId, Request, RequestRefusal, Signed, Verified};

/// The size limit of a clock report, in bytes (R25).
const MAX_CLOCK_REPORT_BYTES: usize = 256;

/// Adds requests to the pool, and relays them.
pub(crate) struct Relayer<'a> {
    pub context: &'a Context,
    pub peers: &'a Peers,
    pub requests: &'a mut RequestPool,
    pub output: &'a mut Output,
}

impl Relayer<'_> {
    /// Handles a request that came directly from its client.
    pub fn on_request(&mut self, request: Verified<Signed<Request>>) -> Result<(), RequestRefusal> {
        if self.context.retirement.is_some() {
            return Err(RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS });
        }
        let (client, timestamp) = (request.client, request.timestamp);
        // A request that was ordered before its limit was lowered is still answered.
        if !self.requests.is_ordered(client, timestamp) {
            self.context.parameters().check_request(&request)?;
        }
        self.check_report_size(&request)?;
        let watch = !self.context.is_active_primary();
        let admitted = self.requests.add(
            request.clone(),
            self.context.config.authenticator.request_domain(),
            self.context.now.monotonic,
            watch,
            Source::Client,
        )?;
        match admitted {
            Admitted::Ordered => self.output.at_once(Action::Answer(client, timestamp)),
            Admitted::Watched => self.relay(request.into_inner()),
            // A faulty peer may have relayed it first, and to this replica alone.
            Admitted::Waiting if watch && !self.requests.is_direct(client, timestamp) => self.relay(request.into_inner()),
            Admitted::Waiting => {}
        }
        Ok(())
    }

    /// Keeps a faulty replica from filling the pool and the journals with requests of its own.
    fn check_report_size(&self, request: &Signed<Request>) -> Result<(), RequestRefusal> {
        let members = self.context.members();
        let max_bytes = if members.allows_rounds() { MAX_REPORT_BYTES } else { MAX_CLOCK_REPORT_BYTES };
        let is_of_replica = || members.replicas.iter().any(|entry| entry.signing_key == request.client.0);
        if request.size() > max_bytes && is_of_replica() { Err(RequestRefusal::Malformed) } else { Ok(()) }
    }

    /// Relays a request to the primary, or to all replicas if it is its client's lowest: backups run a timer only for that one
    /// (R2, R10). Broadcasting every request would cost n² messages each, just when load makes clients retry at all replicas.
    fn relay(&mut self, request: Signed<Request>) {
        if self.requests.mark_direct(request.client, request.timestamp) {
            self.sender().relay_to_all(request);
        } else if self.context.is_active() && self.is_overdue(request.client) {
            self.requests.withheld.insert(request.client, request.timestamp, self.context.now.monotonic);
        } else if self.context.is_active() {
            let primary = self.context.primary();
            self.sender().relay_to(primary, request);
        }
    }

    /// Whether the client's lowest request is overdue, so that the primary may be overloaded. Relays of its later requests would
    /// queue there for seconds, and delay the relays that backups time.
    fn is_overdue(&self, client: ClientId) -> bool {
        let Some(wait) = self.requests.waits().of(client) else { return false };
        wait.arrived.saturating_add(self.context.tolerance()) < self.context.now.monotonic
    }

    /// Relays the requests that have become their client's lowest: a direct one to all, and any other large one to the primary.
    pub fn relay_new_lowest(&mut self) {
        let is_active_primary = self.context.is_active_primary();
        for client in self.requests.take_advanced() {
            if let Some(lowest) = self.requests.take_new_lowest(client)
                && !is_active_primary
            {
                self.sender().relay_to_all(lowest.into_inner());
            }
            if !self.is_overdue(client) {
                self.relay_withheld(client);
            }
        }
        // The primary ignored the first offer of these, because it was pulling a lower one (R24).
        let is_backup = self.context.is_active() && !is_active_primary;
        for request in self.requests.take_next_large().into_iter().filter(|_| is_backup) {
            let primary = self.context.primary();
            self.sender().relay_to(primary, request.into_inner());
        }
    }

    /// Handles a request relayed by another replica. A backup passes it on, or a faulty one could make the primary late
    /// for a request that it never got (R2).
    pub fn on_relayed_request(&mut self, request: Verified<Signed<Request>>) -> Result<(), Rejection> {
        self.check_report_size(&request).map_err(|_| Rejection::RequestNotTaken)?;
        let watch = !self.context.is_active_primary();
        let result = self.requests.add(
            request.clone(),
            self.context.config.authenticator.request_domain(),
            self.context.now.monotonic,
            watch,
            Source::Relay,
        );
        if result == Ok(Admitted::Watched) && self.context.is_active() {
            let primary = self.context.primary();
            self.sender().relay_to(primary, request.into_inner());
        }
        result.map(|_| ()).map_err(|_| Rejection::RequestNotTaken)
    }

    /// Relays the withheld requests of the clients whose turn it is.
    pub fn release_withheld(&mut self) {
        for client in self.requests.withheld.clients_due(self.context.now.monotonic, self.context.timeout()) {
            self.relay_withheld(client);
        }
    }

    fn relay_withheld(&mut self, client: ClientId) {
        if !self.context.is_active() || self.context.is_primary() {
            return;
        }
        let primary = self.context.primary();
        for request in self.requests.take_withheld(client) {
            self.sender().relay_to(primary, request.into_inner());
        }
    }

    pub fn relay_waiting(&mut self) {
        self.requests.withheld = Withheld::default();
        if self.context.is_primary() {
            return;
        }
        let primary = self.context.primary();
        let waiting: Vec<_> = self.requests.all_unproposed().cloned().collect();
        for request in waiting {
            self.sender().relay_to(primary, request.into_inner());
        }
    }

    fn sender(&mut self) -> Sender<'_> {
        let Self { context, peers, output, .. } = self;
        Sender { context, peers, output }
    }
}
