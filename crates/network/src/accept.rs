//! Incoming connections: address validation, the limit on handshakes, and the TLS handshake.
//!
//! Validating an address with QUIC's Retry costs a round trip, so a few handshakes at a time skip it. A failed one keeps its place
//! for a while, so forged addresses cause little work and little traffic.

use crate::handshake_limiter::{HandshakeLimiter, HandshakeSlot};
use crate::shared::Shared;
use crate::{connection, socket};
use quinn::{Connecting, Connection, ConnectionError};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tracing::field::display;

/// The handshakes that may skip the validation of their address, which costs a round trip. Further ones must prove it first.
pub(crate) const MAX_UNVALIDATED: usize = 8;
/// A failed one still counts for this long, so that forged addresses cause only a few handshakes a second (R19).
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Decides which handshakes of a socket may run.
struct Admission {
    validated: Arc<HandshakeLimiter>,
    unvalidated: Arc<Semaphore>,
}

/// The place of one handshake, which is free again on drop.
enum Permit {
    Validated { _slot: HandshakeSlot },
    Unvalidated { _credit: OwnedSemaphorePermit },
}

impl Admission {
    fn new() -> Self {
        Self { validated: Arc::default(), unvalidated: Arc::new(Semaphore::new(MAX_UNVALIDATED)) }
    }

    fn admit(&self, address: IpAddr, is_validated: bool) -> Option<Permit> {
        if is_validated {
            let slot = self.validated.begin(address, socket::MAX_HANDSHAKES)?;
            return Some(Permit::Validated { _slot: slot });
        }
        // The address may be forged, so the handshake must not count against its owner (R19).
        let credit = self.unvalidated.clone().try_acquire_owned().ok()?;
        Some(Permit::Unvalidated { _credit: credit })
    }
}

impl Shared {
    /// Accepts connections until the endpoint stops.
    pub async fn accept(self: Arc<Self>, quinn: quinn::Endpoint) {
        let admission = Admission::new();
        loop {
            let incoming = tokio::select! {
                () = self.stop.cancelled() => return,
                incoming = quinn.accept() => incoming,
            };
            let Some(incoming) = incoming else { return };
            let is_validated = incoming.remote_address_validated();
            if let Some(permit) = admission.admit(incoming.remote_address().ip(), is_validated) {
                self.tasks.spawn(self.clone().receive(incoming, permit));
            } else if is_validated {
                self.counters.too_many_connections.add();
                incoming.refuse();
            } else {
                let _ = incoming.retry(); // cannot fail for an address that is not validated
            }
        }
    }

    /// Completes the TLS handshake of an incoming connection and runs the connection.
    async fn receive(self: Arc<Self>, incoming: quinn::Incoming, permit: Permit) {
        let is_validated = matches!(permit, Permit::Validated { .. });
        let handshake = self.complete_handshake(incoming.accept(), is_validated);
        let connection = self.stop.run_until_cancelled(handshake).await.flatten();
        if let Some(connection) = connection {
            drop(permit);
            connection::run(&self, connection, &self.stop).await;
        } else if !is_validated {
            self.stop.run_until_cancelled(sleep(FAILURE_PAUSE)).await;
        }
    }

    /// Waits for the TLS handshake of an incoming connection, and counts a failure.
    pub(crate) async fn complete_handshake(
        &self,
        accepted: Result<Connecting, ConnectionError>,
        is_validated: bool,
    ) -> Option<Connection> {
        let address = accepted.as_ref().ok().map(|connecting| display(connecting.remote_address()));
        match timeout(self.settings.hello_timeout, async { accepted?.await }).await {
            Ok(Ok(connection)) => return Some(connection),
            // The first packet may be forged, or come from an attempt that its sender gave up long ago.
            Ok(Err(ConnectionError::TimedOut)) | Err(_) if !is_validated => {}
            Ok(Err(error)) => {
                let reason = error.to_string();
                tracing::debug!(event = "handshake_refused", address, error = %reason.escape_debug(), "handshake refused");
                self.counters.add_refusal(&error);
            }
            Err(_) => self.counters.handshake_failed.add(),
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_unvalidated_handshakes_take_no_slot_from_the_owner_of_their_address() {
        let admission = Admission::new();
        let address = IpAddr::from([127, 0, 0, 1]);
        let take_all = |is_validated| Vec::from_iter(std::iter::from_fn(|| admission.admit(address, is_validated)));
        let unvalidated = take_all(false);
        let validated = take_all(true);
        assert_eq!((unvalidated.len(), validated.len()), (MAX_UNVALIDATED, socket::MAX_HANDSHAKES / 2));
        drop(unvalidated);
        assert_eq!(take_all(false).len(), MAX_UNVALIDATED);
    }
}
