//! The TCP options of the listening socket and of its connections.

use crate::limits::PEER_TIMEOUT;
use pbft_network::listen_tcp;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// The number of connections that may wait to be accepted.
const BACKLOG: u16 = 4096;
/// A silent connection is probed at this interval.
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// The number of unanswered probes that fit into [`PEER_TIMEOUT`].
const PROBES: u32 = (PEER_TIMEOUT.as_secs() / PROBE_INTERVAL.as_secs()) as u32 - 1;

pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_tcp(address, BACKLOG)
}

/// Makes the kernel close a connection whose client has vanished, as after a power cut. Nothing else would end a watch of a quiet
/// key, because the gateway sends nothing on it.
pub fn configure(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL).with_retries(PROBES))?;
    // No probes are sent while data is pending, and by default Linux retransmits it for a quarter of an hour.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(PEER_TIMEOUT))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_ends_when_its_peer_is_silent_for_the_timeout() {
        let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        configure(&accepted).unwrap();
        let socket = SockRef::from(&accepted);
        let probing = socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap();
        assert_eq!((socket.keepalive().unwrap(), socket.tcp_keepalive_time().unwrap() + probing), (true, PEER_TIMEOUT));
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(PEER_TIMEOUT));
    }
}
