//! Tells a machine on which nothing listens from one that cannot be reached.

use super::Route;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

impl Route {
    /// Whether the peer's machine answers within `time` that nothing listens on the UDP port. QUIC ignores that answer, because
    /// it is not authenticated. It is good enough for advice.
    pub async fn is_port_closed(&self, time: Duration) -> bool {
        if !self.is_udp() {
            return false;
        }
        matches!(timeout(time, provoke_error(&self.address)).await, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
    }
}

/// Sends a datagram that is too short for QUIC, and waits for the error that comes back.
async fn provoke_error(address: &str) -> io::Result<()> {
    let peer = lookup_host(address).await?.min().ok_or(ErrorKind::NotFound)?;
    let own: SocketAddr = if peer.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() };
    let socket = UdpSocket::bind(own).await?;
    socket.connect(peer).await?;
    socket.send(&[0]).await?;
    socket.ready(Interest::ERROR | Interest::READABLE).await?;
    socket.take_error()?.map_or(Ok(()), Err)
}
