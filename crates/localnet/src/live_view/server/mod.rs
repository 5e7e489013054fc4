//! The HTTP server of the live view: its port, its connections and their limits.

mod connection;
mod controls;
mod guard;
mod response;
mod routes;
mod stream;

pub use controls::{ControlError, Controls};

use super::hub::Hub;
use connection::Connection;
use guard::Token;
use pbft_network::listen_tcp;
use pbft_node::AcceptLimits;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use routes::Routes;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// The number of connections that may wait to be accepted.
const BACKLOG: u16 = 1024;
pub const DEFAULT_PORT: u16 = 7080;
/// A page opens many connections at once, so their rate is not limited.
const LIMITS: AcceptLimits = AcceptLimits { connections: 64, interval: Duration::ZERO, burst: Duration::ZERO };

/// An open port and its token.
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    token: Token,
}

impl Server {
    /// Opens `address`, or by default a loopback port. `option` is the one that sets the address. Needs a tokio runtime.
    ///
    /// The server has no TLS, so an address other than loopback needs `allow_unencrypted`.
    pub fn bind(address: Option<SocketAddr>, option: &str, allow_unencrypted: bool) -> Result<Self, Failure> {
        let wanted = address.unwrap_or_else(|| (Ipv4Addr::LOCALHOST, DEFAULT_PORT).into());
        if !wanted.ip().to_canonical().is_loopback() && !allow_unencrypted {
            let message = format!(
                "{option} {wanted}: the live view has no TLS, so anyone on the path could read its token. Listen on loopback and \
                 use an SSH tunnel, or give --allow-unencrypted"
            );
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        let bound = match listen_tcp(wanted, BACKLOG) {
            Err(_) if address.is_none() => listen_tcp((Ipv4Addr::LOCALHOST, 0).into(), BACKLOG),
            bound => bound,
        };
        let listener = bound.map_err(|error| {
            Failure::new(ExitCode::Io, "Port", format!("cannot listen on {wanted}: {error}; give another address with {option}"))
        })?;
        let address = SocketAddr::new(wanted.ip(), listener.local_addr().map_err(Failure::io)?.port());
        Ok(Self { address, listener, token: Token::generate()? })
    }

    /// The page's URL. The token is in the fragment, which a browser sends to no server.
    pub fn url(&self) -> String {
        let ip = match self.address.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        format!("http://{}/#token={}", SocketAddr::new(ip, self.address.port()), self.token.as_str())
    }

    /// Serves until it is dropped. Without `controls`, the view is read-only.
    pub async fn serve(self, hub: Arc<Hub>, controls: Option<Controls>) {
        let routes = Arc::new(Routes { token: self.token, hub, controls });
        let serve = |socket, authorisation| {
            let routes = routes.clone();
            let respond = move |request, connection| routes.clone().respond(request, connection);
            Arc::new(Connection::new(authorisation)).serve(socket, respond)
        };
        LIMITS.accept(self.listener, serve).await;
    }
}
