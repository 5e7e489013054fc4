//! Accepts tunnels, and limits those whose peer is not known yet.

use super::endpoint::{Tunnel, tune};
use crate::connection;
use crate::handshake_limiter::origin;
use crate::shared::Shared;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// Maximum number of connections to one TCP port whose peer has not proven its key. Each takes a file descriptor.
pub const MAX_TCP_HANDSHAKES: usize = 256;
/// The pause after an error such as a lack of file descriptors, which would otherwise repeat at once.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The handshakes in progress, oldest first (R19).
///
/// Behind a load balancer, strangers and members have the same address. Refusing new connections, as UDP does, would let a stranger
/// lock the members out by holding its own open. The oldest makes room instead.
#[derive(Default)]
struct Handshakes(Vec<Handshake>);

struct Handshake {
    origin: IpAddr,
    /// Cancelled when the handshake has ended, or to end it.
    ended: CancellationToken,
}

impl Handshakes {
    /// Ends the oldest handshake of the source that has the most, if there is no room for another. Returns whether it did.
    fn make_room(&mut self) -> bool {
        self.0.retain(|handshake| !handshake.ended.is_cancelled());
        if self.0.len() < MAX_TCP_HANDSHAKES {
            return false;
        }
        let mut by_origin: BTreeMap<IpAddr, Vec<&Handshake>> = BTreeMap::new();
        for handshake in &self.0 {
            by_origin.entry(handshake.origin).or_default().push(handshake);
        }
        let most = by_origin.values().map(Vec::len).max();
        let oldest = self.0.iter().find(|handshake| by_origin.get(&handshake.origin).map(Vec::len) == most);
        let Some(oldest) = oldest else { return false };
        oldest.ended.cancel();
        true
    }

    fn begin(&mut self, address: IpAddr) -> CancellationToken {
        let ended = CancellationToken::new();
        self.0.push(Handshake { origin: origin(address), ended: ended.clone() });
        ended
    }
}

impl Shared {
    /// Accepts tunnels until the endpoint stops. `quic` decides which keys may connect through them.
    pub(crate) async fn accept_tunnels(self: Arc<Self>, listener: TcpListener, tls: TlsAcceptor, quic: quinn::ServerConfig) {
        let mut handshakes = Handshakes::default();
        while let Some(accepted) = self.stop.run_until_cancelled(listener.accept()).await {
            let Ok((stream, address)) = accepted else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            if handshakes.make_room() {
                self.counters.too_many_connections.add();
                // Lets the ended handshake close its connection before the next is accepted.
                tokio::task::yield_now().await;
            }
            let ended = handshakes.begin(address.ip());
            self.tasks.spawn(self.clone().serve_tunnel(stream, tls.clone(), quic.clone(), ended));
        }
    }

    async fn serve_tunnel(
        self: Arc<Self>,
        stream: TcpStream,
        tls: TlsAcceptor,
        quic: quinn::ServerConfig,
        ended: CancellationToken,
    ) {
        let established = tokio::select! {
            () = self.stop.cancelled() => None,
            () = ended.cancelled() => None,
            established = self.establish(stream, tls, quic) => established,
        };
        ended.cancel();
        let Some((tunnel, connection)) = established else { return };
        connection::run(&self, connection, &self.stop).await;
        tunnel.close().await;
    }

    /// Completes the handshakes of the tunnel and of its one QUIC connection.
    async fn establish(
        &self,
        stream: TcpStream,
        tls: TlsAcceptor,
        quic: quinn::ServerConfig,
    ) -> Option<(Tunnel, quinn::Connection)> {
        tune(&stream);
        // A load balancer's health check ends here, so this is not counted as a failure.
        let stream = timeout(self.settings.hello_timeout, tls.accept(stream)).await.ok()?.ok()?;
        let tunnel = Tunnel::new(stream.into(), Some(quic)).ok()?;
        let incoming = timeout(self.settings.hello_timeout, tunnel.quinn.accept()).await.ok()??;
        let connecting = incoming.accept();
        tunnel.quinn.set_server_config(None);
        match self.complete_handshake(connecting, true).await {
            Some(connection) => Some((tunnel, connection)),
            None => {
                tunnel.close().await;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_the_source_with_the_most_handshakes_loses_its_oldest() {
        let mut handshakes = Handshakes::default();
        let member = handshakes.begin([10, 0, 0, 1].into());
        let flood: Vec<CancellationToken> = (1..MAX_TCP_HANDSHAKES).map(|_| handshakes.begin([10, 0, 0, 2].into())).collect();
        assert!(handshakes.make_room());
        assert_eq!([&member, &flood[0], &flood[1]].map(CancellationToken::is_cancelled), [false, true, false]);
        assert!(!handshakes.make_room());
    }
}
