//! Incoming connections: address validation, the limit on handshakes, and the TLS handshake.

use crate::handshake_limiter::{HandshakeLimiter, HandshakeSlot};
use crate::shared::Shared;
use crate::{connection, socket};
use quinn::{Connecting, Connection, ConnectionError};
use std::sync::Arc;
use tokio::time::timeout;
use tracing::field::display;

impl Shared {
    /// Accepts connections until the endpoint stops.
    pub async fn accept(self: Arc<Self>, quinn: quinn::Endpoint) {
        let handshake_limiter = Arc::new(HandshakeLimiter::default());
        loop {
            let incoming = tokio::select! {
                () = self.stop.cancelled() => return,
                incoming = quinn.accept() => incoming,
            };
            let Some(incoming) = incoming else { return };
            if !incoming.remote_address_validated() {
                let _ = incoming.retry(); // cannot fail for an address that is not validated
                continue;
            }
            let Some(slot) = handshake_limiter.begin(incoming.remote_address().ip(), socket::MAX_HANDSHAKES) else {
                self.counters.too_many_connections.add();
                incoming.refuse();
                continue;
            };
            self.tasks.spawn(self.clone().receive(incoming, slot));
        }
    }

    /// Completes the TLS handshake of an incoming connection and runs the connection.
    async fn receive(self: Arc<Self>, incoming: quinn::Incoming, slot: HandshakeSlot) {
        let connection = self.stop.run_until_cancelled(self.complete_handshake(incoming.accept())).await.flatten();
        drop(slot);
        if let Some(connection) = connection {
            connection::run(&self, connection, &self.stop).await;
        }
    }

    /// Waits for the TLS handshake of an incoming connection, and counts a failure.
    pub(crate) async fn complete_handshake(&self, accepted: Result<Connecting, ConnectionError>) -> Option<Connection> {
        let address = accepted.as_ref().ok().map(|connecting| display(connecting.remote_address()));
        match timeout(self.settings.hello_timeout, async { accepted?.await }).await {
            Ok(Ok(connection)) => return Some(connection),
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
