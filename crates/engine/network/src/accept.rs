//! Incoming connections: address validation, the limit on handshakes, and the TLS handshake.

use crate::handshake_limiter::{HandshakeLimiter, HandshakeSlot};
use crate::shared::Shared;
use crate::{connection, socket};
use quinn::{Connecting, Connection, ConnectionError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tracing::field::display;

/// The handshakes that may skip the validation of their address, which costs a round trip. Further ones must prove it first.
pub(crate) const MAX_UNVALIDATED: usize = 8;
/// A failed one still counts for this long, so that forged addresses cause only a few handshakes a second (R19).
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

impl Shared {
    /// Accepts connections until the endpoint stops.
    pub async fn accept(self: Arc<Self>, quinn: quinn::Endpoint) {
        let handshake_limiter = Arc::new(HandshakeLimiter::default());
        let credits = Arc::new(Semaphore::new(MAX_UNVALIDATED));
        loop {
            let incoming = tokio::select! {
                () = self.stop.cancelled() => return,
                incoming = quinn.accept() => incoming,
            };
            let Some(incoming) = incoming else { return };
            let is_validated = incoming.remote_address_validated();
            let credit = if is_validated { None } else { credits.clone().try_acquire_owned().ok() };
            if !is_validated && credit.is_none() {
                let _ = incoming.retry(); // cannot fail for an address that is not validated
                continue;
            }
            let Some(slot) = handshake_limiter.begin(incoming.remote_address().ip(), socket::MAX_HANDSHAKES) else {
                self.counters.too_many_connections.add();
                incoming.refuse();
                continue;
            };
            self.tasks.spawn(self.clone().receive(incoming, slot, credit));
        }
    }

    /// Completes the TLS handshake of an incoming connection and runs the connection. It has a `credit` if its address is not
    /// validated.
    async fn receive(self: Arc<Self>, incoming: quinn::Incoming, slot: HandshakeSlot, credit: Option<OwnedSemaphorePermit>) {
        let handshake = self.complete_handshake(incoming.accept(), credit.is_none());
        let connection = self.stop.run_until_cancelled(handshake).await.flatten();
        drop(slot);
        if let Some(connection) = connection {
            drop(credit);
            connection::run(&self, connection, &self.stop).await;
        } else if credit.is_some() {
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
