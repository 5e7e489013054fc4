//! The interface to the application: incoming events, their channels and the hello exchange.

use crate::directory::Class;
use crate::fault::Fault;
use crate::lane::Lane;
use crate::settings::SMALL_FRAME;
use bytes::Bytes;
use pbft_crypto::PublicKey;
use std::fmt;
use tokio::sync::mpsc;

/// Maximum number of frames of [`SMALL_FRAME`] bytes or more in one of the [`Channels`], whatever its capacity (R19).
pub const LARGE_FRAMES: usize = 64;

/// Identifies a connection. An endpoint never reuses an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub(crate) u64);

impl fmt::Display for ConnectionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "#{}", self.0)
    }
}

/// An event from the network. Each connection yields one `Up`, any number of `Frame`s and one `Down`, in that order.
///
/// When a newer connection of a replica replaces an older one, the older one's `Down` comes before the newer one's `Up`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inbound {
    /// The peer's hello was accepted.
    Up {
        /// The peer's transport key.
        peer: PublicKey,
        /// The new connection.
        connection: ConnectionId,
        /// The peer's hello.
        hello: Bytes,
    },
    /// A frame: 1 to [`max_frame`](crate::ClassSettings::max_frame) bytes.
    Frame {
        /// The sender's transport key.
        peer: PublicKey,
        /// The connection on which the frame arrived.
        connection: ConnectionId,
        /// The lane on which the frame arrived.
        lane: Lane,
        /// The bytes, as the peer sent them.
        bytes: Bytes,
    },
    /// The connection has closed.
    Down {
        /// The peer's transport key.
        peer: PublicKey,
        /// The closed connection.
        connection: ConnectionId,
        /// A human-readable reason.
        reason: String,
    },
}

impl Inbound {
    /// The size of the frame or hello, in bytes.
    pub const fn size(&self) -> usize {
        match self {
            Self::Up { hello: bytes, .. } | Self::Frame { bytes, .. } => bytes.len(),
            Self::Down { .. } => 0,
        }
    }
}

/// The bounded channels for incoming events: one per class of peer, so that the consumer can prioritise replicas.
#[derive(Clone, Debug)]
pub struct Channels {
    /// Events from replicas.
    pub replicas: mpsc::Sender<Inbound>,
    /// Events from clients.
    pub clients: mpsc::Sender<Inbound>,
}

impl Channels {
    /// Sends an event, waiting for capacity in FIFO order.
    pub(crate) async fn deliver(&self, class: Class, inbound: Inbound) -> Result<(), Fault> {
        let channel = match class {
            Class::Replica => &self.replicas,
            Class::Client => &self.clients,
        };
        // A large frame uses one slot, but waits until fewer than `LARGE_FRAMES` are occupied. It does so by reserving all slots
        // beyond that number too.
        let beyond = if inbound.size() >= SMALL_FRAME { channel.max_capacity().saturating_sub(LARGE_FRAMES) } else { 0 };
        let slot = channel.reserve_many(beyond.saturating_add(1)).await.ok().and_then(|mut slots| slots.next());
        slot.map(|slot| slot.send(inbound)).ok_or_else(|| Fault::Closed("the receiver has shut down".into()))
    }
}

/// The application-level handshake: each side sends a hello as the first frame of a connection. Methods must not block.
pub trait Handshake: Send + Sync + 'static {
    /// Returns the hello for a peer of this class. It must not be empty.
    fn greeting(&self, class: Class) -> Bytes;

    /// Checks the peer's hello. An error closes the connection, and its text is sent to the peer.
    fn accept_greeting(&self, peer: &PublicKey, class: Class, hello: &[u8]) -> Result<(), String>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    const CAPACITY: usize = 100;

    fn channels() -> (Channels, mpsc::Receiver<Inbound>) {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        (Channels { replicas: sender.clone(), clients: sender }, receiver)
    }

    fn deliver(channels: &Channels, size: usize) -> impl Future<Output = Result<(), Fault>> {
        let (peer, bytes) = (PublicKey::from_bytes([1; 32]), vec![0; size].into());
        channels.deliver(Class::Client, Inbound::Frame { peer, connection: ConnectionId(0), lane: Lane::Votes, bytes })
    }

    fn is_done(delivery: Pin<&mut impl Future<Output = Result<(), Fault>>>) -> bool {
        matches!(delivery.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(())))
    }

    /// Delivers frames of this size until one blocks, and returns their number.
    fn fill(channels: &Channels, size: usize) -> usize {
        (0..=CAPACITY).take_while(|_| is_done(pin!(deliver(channels, size)))).count()
    }

    #[test]
    fn r19_capacity_beyond_the_large_frame_limit_is_for_small_frames() {
        let (channels, _receiver) = channels();
        assert_eq!(fill(&channels, SMALL_FRAME), LARGE_FRAMES);
        assert_eq!(fill(&channels, SMALL_FRAME - 1), CAPACITY - LARGE_FRAMES);
    }

    #[test]
    fn r19_small_frames_do_not_overtake_a_waiting_large_frame() {
        let (channels, mut receiver) = channels();
        assert_eq!(fill(&channels, 1), CAPACITY);
        let mut large = pin!(deliver(&channels, SMALL_FRAME));
        while !is_done(large.as_mut()) {
            assert_eq!(fill(&channels, 1), 0);
            receiver.try_recv().unwrap();
        }
        assert_eq!(receiver.len(), LARGE_FRAMES);
    }
}
