use crate::directory::Class;
use crate::fault::Fault;
use crate::lane::Lane;
use crate::settings::SMALL_FRAME;
use bytes::Bytes;
use pbft_crypto::PublicKey;
use std::fmt;
use tokio::sync::mpsc;

/// Most frames of [`SMALL_FRAME`] bytes or more that wait in one of the [`Channels`], however many places it has (R19).
pub const LARGE_FRAMES: usize = 64;

/// Names one connection for as long as the endpoint lives; never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub(crate) u64);

impl fmt::Display for ConnectionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "#{}", self.0)
    }
}

/// What arrives. For each connection: one `Up`, any number of `Frame`, one `Down`, in this order.
///
/// When a newer connection of a replica replaces an older one, the older one's `Down` comes before the newer one's `Up`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inbound {
    /// The peer's hello was accepted.
    Up {
        /// Its transport key.
        peer: PublicKey,
        /// The new connection.
        connection: ConnectionId,
        /// Its hello, as accepted.
        hello: Bytes,
    },
    /// A frame: 1 to [`max_frame`](crate::ClassSettings::max_frame) bytes.
    Frame {
        /// Its sender's transport key.
        peer: PublicKey,
        /// The connection it came on.
        connection: ConnectionId,
        /// The lane it came on.
        lane: Lane,
        /// The bytes, as the peer sent them.
        bytes: Bytes,
    },
    /// The connection is gone.
    Down {
        /// The peer's transport key.
        peer: PublicKey,
        /// The connection that is gone.
        connection: ConnectionId,
        /// Why, for people.
        reason: String,
    },
}

impl Inbound {
    /// How many bytes of frame or hello it holds.
    pub const fn size(&self) -> usize {
        match self {
            Self::Up { hello: bytes, .. } | Self::Frame { bytes, .. } => bytes.len(),
            Self::Down { .. } => 0,
        }
    }
}

/// Where what arrives goes to: bounded channels, one a class of peer, so that the consumer can put replicas first.
#[derive(Clone, Debug)]
pub struct Channels {
    /// From replicas.
    pub replicas: mpsc::Sender<Inbound>,
    /// From clients.
    pub clients: mpsc::Sender<Inbound>,
}

impl Channels {
    /// Waits for room, first come first served.
    pub(crate) async fn deliver(&self, class: Class, inbound: Inbound) -> Result<(), Fault> {
        let channel = match class {
            Class::Replica => &self.replicas,
            Class::Client => &self.clients,
        };
        // A large frame takes one place like any other, but only when all beyond the first `LARGE_FRAMES` are free too.
        let beyond = if inbound.size() >= SMALL_FRAME { channel.max_capacity().saturating_sub(LARGE_FRAMES) } else { 0 };
        let slot = channel.reserve_many(beyond.saturating_add(1)).await.ok().and_then(|mut slots| slots.next());
        slot.map(|slot| slot.send(inbound)).ok_or_else(|| Fault::Closed("nobody listens here any more".into()))
    }
}

/// The application's first word on every connection, in both directions. Must not block.
pub trait Handshake: Send + Sync + 'static {
    /// The hello for this peer; not empty.
    fn greeting(&self, class: Class) -> Bytes;

    /// Judges the peer's hello. A refusal closes the connection and its text is told to the peer.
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

    /// How many frames of this size find room.
    fn fill(channels: &Channels, size: usize) -> usize {
        (0..=CAPACITY).take_while(|_| is_done(pin!(deliver(channels, size)))).count()
    }

    #[test]
    fn r19_the_further_places_of_a_channel_are_for_small_frames() {
        let (channels, _receiver) = channels();
        assert_eq!(fill(&channels, SMALL_FRAME), LARGE_FRAMES);
        assert_eq!(fill(&channels, SMALL_FRAME - 1), CAPACITY - LARGE_FRAMES);
    }

    #[test]
    fn r19_small_frames_do_not_overtake_a_large_one_that_waits() {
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
