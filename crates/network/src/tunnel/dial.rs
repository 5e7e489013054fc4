//! Opens a tunnel to a peer, directly or through a proxy.

use super::endpoint::{Tunnel, tune};
use crate::dial_problem::{DialFailure, DialProblem, Step};
use crate::route::{Carrier, Holds, ProxyError, Route, ask};
use rustls::CertificateError::ApplicationVerificationFailure;
use rustls::pki_types::ServerName;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Instant;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The reason why a tunnel was not opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TunnelError {
    #[error("the TCP connection failed: {0}")]
    Connect(io::Error),
    #[error("nothing listens on that TCP port: the replica has stopped, its config.toml has no [tcp], or a firewall rejects it")]
    PortClosed,
    #[error("nothing listens on the proxy's port, or a firewall rejects it")]
    ProxyPortClosed,
    #[error(transparent)]
    Proxy(#[from] ProxyError),
    #[error("the server has another transport key")]
    WrongKey,
    #[error(
        "the TLS handshake failed ({0}); the port must lead to a replica's [tcp] address, and nothing on the way may decrypt TLS \
         or add a PROXY header"
    )]
    Tls(io::Error),
}

impl TunnelError {
    const fn problem(&self) -> DialProblem {
        match self {
            Self::Connect(_) | Self::PortClosed | Self::ProxyPortClosed | Self::Proxy(_) => DialProblem::Unreachable,
            Self::WrongKey => DialProblem::WrongKey,
            Self::Tls(_) => DialProblem::Failed,
        }
    }

    fn of_connect(error: io::Error, route: &Route) -> Self {
        match (error.kind(), &route.carrier) {
            (ErrorKind::ConnectionRefused, Carrier::Proxied(_)) => Self::ProxyPortClosed,
            (ErrorKind::ConnectionRefused, _) => Self::PortClosed,
            _ => Self::Connect(error),
        }
    }

    fn of_handshake(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(ApplicationVerificationFailure)) => Self::WrongKey,
            _ => Self::Tls(error),
        }
    }
}

impl From<TunnelError> for DialFailure {
    fn from(error: TunnelError) -> Self {
        Self::new(error.problem(), error.to_string())
    }
}

/// `first_hop` is the resolved address of the peer, or of the route's proxy. `begin` is told of each step.
pub(crate) async fn dial(
    route: &Route,
    first_hop: SocketAddr,
    tls: &TlsConnector,
    begin: &impl Fn(Step),
) -> Result<Tunnel, TunnelError> {
    if let Carrier::Proxied(proxy) = &route.carrier {
        Holds::of_process().check(proxy, &route.address, Instant::now()).map_err(ProxyError::Refused)?;
        begin(Step::ContactProxy);
    }
    let mut stream = TcpStream::connect(first_hop).await.map_err(|error| TunnelError::of_connect(error, route))?;
    tune(&stream);
    if let Carrier::Proxied(proxy) = &route.carrier {
        begin(Step::Proxy);
        ask(proxy, &mut stream, &route.address).await?;
    }
    begin(Step::Tls);
    // TLS sends no name for an IP address, so any such address will do.
    let name = ServerName::try_from(route.host().to_owned()).unwrap_or_else(|_| first_hop.ip().into());
    let stream = tls.connect(name, stream).await.map_err(TunnelError::of_handshake)?;
    Tunnel::new(stream.into(), None).map_err(TunnelError::Connect)
}
