//! One way to a peer.

use super::proxy::Proxy;
use std::fmt;

/// The way in which one peer is dialled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// A `host:port`.
    pub(crate) address: String,
    pub(crate) carrier: Carrier,
}

/// The transport for the QUIC datagrams of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    Udp,
    Tcp,
    Proxied(Proxy),
}

impl Route {
    /// The default way: UDP to a `host:port`.
    pub fn udp(address: impl ToString) -> Self {
        Self { address: address.to_string(), carrier: Carrier::Udp }
    }

    /// The `host:port` of the peer.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Whether the route uses UDP, and not TCP.
    pub const fn is_udp(&self) -> bool {
        matches!(self.carrier, Carrier::Udp)
    }

    /// The `host:port` to which this machine sends its packets. A proxy resolves the peer's name itself.
    pub(crate) fn first_hop(&self) -> &str {
        match &self.carrier {
            Carrier::Proxied(proxy) => proxy.address(),
            Carrier::Udp | Carrier::Tcp => &self.address,
        }
    }

    pub(crate) fn host(&self) -> &str {
        host_of(&self.address)
    }
}

pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

impl fmt::Display for Route {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.address.escape_debug();
        match &self.carrier {
            Carrier::Udp => write!(formatter, "{address} over UDP"),
            Carrier::Tcp => write!(formatter, "{address} over TCP"),
            Carrier::Proxied(proxy) => write!(formatter, "{address} over TCP through the proxy {}", proxy.address()),
        }
    }
}
