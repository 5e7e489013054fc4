//! Accepting requests from clients and peers, and relaying them to the primary (R2).

use super::pool::{Admitted, RETRY_AFTER_MS};
use crate::Now;
use crate::agreement::effects::Action;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_message::{Request, RequestRefusal, Signed, Verified};

/// The size limit of a clock report, in bytes (R25).
const MAX_REPORT_BYTES: usize = 256;

impl Replica {
    /// Handles a request that came directly from its client.
    pub fn handle_request(&mut self, now: Now, request: Verified<Signed<Request>>) -> Result<(), RequestRefusal> {
        self.now = now;
        if self.retirement().is_some() {
            return Err(RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS });
        }
        let (client, timestamp) = (request.client, request.timestamp);
        // A request that was ordered before its limit was lowered is still answered.
        if !self.requests.is_ordered(client, timestamp) {
            self.genesis().parameters.check_request(&request)?;
        }
        self.check_report_size(&request)?;
        let watch = !self.is_active_primary();
        let admitted =
            self.requests.take(request.clone(), self.config.authenticator.request_domain(), now.monotonic, watch, false)?;
        match admitted {
            Admitted::Ordered => self.output.at_once(Action::Answer(client, timestamp)),
            Admitted::Watched => self.relay(request.into_inner()),
            Admitted::Waiting => {}
        }
        Ok(())
    }

    /// Keeps a faulty replica from filling the pool and the journals with requests of its own.
    fn check_report_size(&self, request: &Signed<Request>) -> Result<(), RequestRefusal> {
        let is_of_replica = || self.genesis().replicas.iter().any(|entry| entry.signing_key == request.client.0);
        if request.size() > MAX_REPORT_BYTES && is_of_replica() { Err(RequestRefusal::Malformed) } else { Ok(()) }
    }

    /// Relays a request to the primary, or to all replicas if it is its client's lowest: backups run a timer only for that one
    /// (R2, R10). Broadcasting every request would cost n² messages each, just when load makes clients retry at all replicas.
    fn relay(&mut self, request: Signed<Request>) {
        if self.requests.mark_direct(request.client, request.timestamp) {
            self.relay_to_all(request);
        } else if self.active {
            self.relay_to(self.primary(), request);
        }
    }

    /// Broadcasts the direct requests that have become their client's lowest.
    pub(crate) fn relay_new_lowest(&mut self) {
        let is_active_primary = self.is_active_primary();
        for request in self.requests.take_new_lowest().into_iter().filter(|_| !is_active_primary) {
            self.relay_to_all(request.into_inner());
        }
    }

    /// Handles a request relayed by another replica. It is watched, but not relayed again (R2).
    pub(crate) fn on_relayed_request(&mut self, request: Verified<Signed<Request>>) -> Result<(), Rejection> {
        self.check_report_size(&request).map_err(|_| Rejection::RequestNotTaken)?;
        let watch = !self.is_active_primary();
        let result = self.requests.take(request, self.config.authenticator.request_domain(), self.now.monotonic, watch, true);
        result.map(|_| ()).map_err(|_| Rejection::RequestNotTaken)
    }
}
