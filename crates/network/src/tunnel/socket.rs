//! The stand-in for a UDP socket that quinn gets in a tunnel.

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use std::io::{self, ErrorKind, IoSliceMut, Write};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio_util::sync::PollSender;

/// The datagrams that may wait in each direction. While the queue is full, quinn keeps the rest, and chooses among them by priority.
pub(super) const QUEUE_DATAGRAMS: usize = 8;

#[derive(Debug)]
pub(super) struct TunnelSocket {
    own: SocketAddr,
    peer: SocketAddr,
    outgoing: Sender<Vec<u8>>,
    incoming: Mutex<Receiver<Vec<u8>>>,
}

/// The other ends of a socket's queues.
pub(super) struct Queues {
    pub outgoing: Receiver<Vec<u8>>,
    pub incoming: Sender<Vec<u8>>,
}

impl TunnelSocket {
    pub fn new(own: SocketAddr, peer: SocketAddr) -> (Self, Queues) {
        let (outgoing, to_send) = channel(QUEUE_DATAGRAMS);
        let (received, incoming) = channel(QUEUE_DATAGRAMS);
        (Self { own, peer, outgoing, incoming: Mutex::new(incoming) }, Queues { outgoing: to_send, incoming: received })
    }
}

impl AsyncUdpSocket for TunnelSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(RoomPoller(PollSender::new(self.outgoing.clone())))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        match self.outgoing.try_send(transmit.contents.to_vec()) {
            Err(TrySendError::Full(_)) => Err(ErrorKind::WouldBlock.into()),
            // The end of the tunnel closes the endpoint. An error here would only make quinn log it.
            Ok(()) | Err(TrySendError::Closed(_)) => Ok(()),
        }
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut incoming = self.incoming.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(datagram) = ready!(incoming.poll_recv(context)) else { return Poll::Pending };
        let (Some(buffer), Some(meta)) = (buffers.first_mut(), metas.first_mut()) else { return Poll::Ready(Ok(0)) };
        let length = (&mut **buffer).write(&datagram)?;
        *meta = RecvMeta { addr: self.peer, len: length, stride: length, ecn: None, dst_ip: None };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.own)
    }

    /// Lets quinn raise the size of its packets.
    fn may_fragment(&self) -> bool {
        false
    }
}

/// Waits for room in the outgoing queue.
#[derive(Debug)]
struct RoomPoller(PollSender<Vec<u8>>);

impl UdpPoller for RoomPoller {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let _ = ready!(self.0.poll_reserve(context));
        self.0.abort_send();
        Poll::Ready(Ok(()))
    }
}
