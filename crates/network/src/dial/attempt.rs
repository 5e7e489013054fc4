//! One lookup of a peer's name, and one attempt to connect to one of its addresses. Neither has a deadline of its own.

use super::schedule::Port;
use crate::dial_problem::{DialFailure, DialProblem, Step};
use crate::route::Route;
use crate::shared::Shared;
use crate::tunnel::{self, Tunnel};
use crate::{socket, tls};
use pbft_crypto::PublicKey;
use quinn::{Connection, ConnectionError};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The settings of all attempts to connect to one peer.
pub(super) struct Connector {
    pub shared: Arc<Shared>,
    pub peer: PublicKey,
    pub route: Route,
    config: quinn::ClientConfig,
    /// The outer TLS, if the route is a tunnel.
    tunnel_tls: Option<TlsConnector>,
}

/// A connection whose TLS handshake is complete.
pub(super) struct Established {
    pub connection: Connection,
    socket: Socket,
}

/// The socket that carries a connection.
enum Socket {
    /// The endpoint's own.
    Shared,
    /// A UDP socket for this connection alone.
    Own(quinn::Endpoint),
    Tunnel(Tunnel),
}

impl Established {
    /// Gives the reason for the end of the connection time to leave, and closes its socket.
    pub async fn close(self) {
        match self.socket {
            Socket::Shared => {}
            Socket::Own(quinn) => _ = timeout(socket::CLOSE_WAIT, quinn.wait_idle()).await,
            Socket::Tunnel(tunnel) => tunnel.close().await,
        }
    }
}

impl Connector {
    pub fn new(shared: Arc<Shared>, peer: PublicKey, route: Route) -> Result<Self, rustls::Error> {
        let config = socket::client_config(&shared.settings, &shared.directory, peer)?;
        let tunnel_tls = if route.is_udp() { None } else { Some(tls::tunnel_connector(&shared.directory, peer)?) };
        Ok(Self { shared, peer, route, config, tunnel_tls })
    }

    /// Finds the addresses of the peer, or of its proxy.
    pub async fn look_up(&self) -> Result<Vec<SocketAddr>, DialFailure> {
        let name = self.route.first_hop();
        let cause = match lookup_host(name).await.map(Vec::from_iter) {
            Ok(found) if !found.is_empty() => return Ok(found),
            Ok(_) => "it has no address".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(DialFailure::new(DialProblem::Unresolved, format!("{} does not resolve: {cause}", name.escape_debug())))
    }

    /// Connects to one address, and tells `begin` of each further step.
    pub async fn connect(&self, address: SocketAddr, port: Port, begin: impl Fn(Step)) -> Result<Established, DialFailure> {
        let socket = match &self.tunnel_tls {
            Some(tls) => Socket::Tunnel(tunnel::dial(&self.route, address, tls, &begin).await?),
            None => self.udp_socket(address, port).map_err(|error| cannot_send(address, &error))?,
        };
        let quinn = match &socket {
            Socket::Shared => &self.shared.quinn,
            Socket::Own(quinn) => quinn,
            Socket::Tunnel(tunnel) => {
                begin(Step::Quic);
                &tunnel.quinn
            }
        };
        // TLS requires a server name, but it is never sent.
        let connecting = quinn.connect_with(self.config.clone(), address, "replica");
        match connecting.map_err(|error| cannot_send(address, &error))?.await {
            Ok(connection) => Ok(Established { connection, socket }),
            Err(ConnectionError::TimedOut) => Err(DialProblem::Unreachable.into()),
            Err(error) => {
                let (peer, reason) = (self.peer, error.to_string());
                tracing::debug!(event = "dial_refused", ?peer, %address, error = %reason.escape_debug(), "connection refused");
                self.shared.counters.add_refusal(&error);
                Err(DialProblem::from_error(&error).into())
            }
        }
    }

    fn udp_socket(&self, address: SocketAddr, port: Port) -> io::Result<Socket> {
        let own = self.shared.quinn.local_addr()?;
        let source = source_for(own, address);
        // quinn ignores a missing route, so the attempt would hold up the next address, and would then blame the peer.
        if let Ok(probe) = UdpSocket::bind(source) {
            probe.connect(address)?;
        }
        let can_share = own.ip() == source.ip() || own.ip() == Ipv6Addr::UNSPECIFIED;
        if can_share && port == Port::Usual {
            return Ok(Socket::Shared);
        }
        socket::dialling_endpoint(source).map(Socket::Own)
    }
}

/// The address from which to dial `peer`, with port 0. It is the endpoint's own, unless that belongs to the other family.
fn source_for(mut own: SocketAddr, peer: SocketAddr) -> SocketAddr {
    own.set_port(0);
    match (own, peer) {
        (SocketAddr::V6(_), SocketAddr::V4(_)) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        (SocketAddr::V4(_), SocketAddr::V6(_)) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        _ => own,
    }
}

fn cannot_send(address: SocketAddr, error: &impl std::error::Error) -> DialFailure {
    DialFailure::new(DialProblem::Unreachable, format!("this machine cannot send to {}: {error}", address.ip()))
}
