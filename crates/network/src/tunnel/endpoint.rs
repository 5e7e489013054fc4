//! The QUIC endpoint at one end of a TCP connection.
//!
//! Each tunnel has its own endpoint, so a full tunnel holds back only its own connection, and the path over UDP has no further
//! step.

use super::datagrams;
use super::socket::TunnelSocket;
use crate::fault::Fault;
use crate::socket::{CLOSE_WAIT, single_use_config};
use quinn::TokioRuntime;
use socket2::SockRef;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;
use tokio_util::task::AbortOnDropHandle;

/// The kernel takes no more while this many bytes are unsent. A longer queue would make votes wait behind bodies.
#[cfg(target_os = "linux")]
const MAX_UNSENT_BYTES: u32 = 16 << 10;

/// A QUIC endpoint whose only peer is at the other end of a TCP connection. Dropping it closes that connection.
pub(crate) struct Tunnel {
    pub quinn: quinn::Endpoint,
    _carrier: AbortOnDropHandle<()>,
}

impl Tunnel {
    /// `server` is the configuration of the side that accepts.
    pub(super) fn new(stream: TlsStream<TcpStream>, server: Option<quinn::ServerConfig>) -> io::Result<Self> {
        let (tcp, _) = stream.get_ref();
        let (socket, queues) = TunnelSocket::new(tcp.local_addr()?, tcp.peer_addr()?);
        let config = single_use_config()?;
        let quinn = quinn::Endpoint::new_with_abstract_socket(config, server, Arc::new(socket), Arc::new(TokioRuntime))?;
        let endpoint = quinn.clone();
        let carrier = tokio::spawn(async move {
            datagrams::carry(stream, queues).await;
            endpoint.close(Fault::Stopped.code(), b"");
        });
        Ok(Self { quinn, _carrier: AbortOnDropHandle::new(carrier) })
    }

    /// Gives the last datagrams time to leave, and closes the TCP connection.
    pub async fn close(self) {
        let _ = timeout(CLOSE_WAIT, self.quinn.wait_idle()).await;
    }
}

/// Sets the options of a tunnel's TCP connection. It also works without those that the system refuses.
pub(super) fn tune(stream: &TcpStream) {
    let socket = SockRef::from(stream);
    let _ = socket.set_tcp_nodelay(true);
    #[cfg(target_os = "linux")]
    {
        let _ = socket.set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
        // Cubic takes every lost packet for congestion, as the module `congestion` explains.
        let _ = socket.set_tcp_congestion(b"bbr");
    }
}
