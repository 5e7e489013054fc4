//! The events in the simulator's queue.

use super::network::Endpoint;
use crate::world::frame::Frame;
use pbft_crypto::PublicKey;
use std::rc::Rc;

/// An event scheduled for a point in simulated time.
#[derive(Clone)]
pub enum Event {
    /// A message from one replica process arrives at another.
    Frame { from: u32, to: u32, frame: Rc<Frame> },
    /// A client's request or query arrives at a process.
    Request { client: u32, to: u32, bytes: Rc<[u8]> },
    /// A process has verified some frames, if that takes time.
    Verified { process: u32 },
    /// The answer of the replica with this key arrives at a client.
    Answer { from: PublicKey, client: u32, bytes: Rc<[u8]> },
    /// The last byte of a frame leaves on a link with limited bandwidth.
    Departure { route: Route },
    /// A process has connected to a peer.
    PeerUp { process: u32, peer: u32 },
    /// A client has connected to a replica.
    Connected { client: u32, process: u32 },
    /// A journal write and its sync complete.
    Journal { process: u32, incarnation: u64 },
    /// The executor handles its next command.
    Execute { process: u32, incarnation: u64 },
    /// A full disk has free space again.
    FreeDisk { process: u32 },
    /// A snapshot is written to disk.
    SaveSnapshot { process: u32, incarnation: u64 },
    /// A process starts or restarts.
    Start { process: u32 },
    /// A paused process resumes.
    Resume { process: u32 },
    /// A client submits its next request.
    Submit { client: u32 },
    /// A disk is copied, for a later rollback.
    CopyDisk { process: u32 },
    /// A replica crashes, and its disk is erased or rolled back.
    LoseDisk { process: u32 },
    /// An operator attends to a halted replica.
    Operator { process: u32 },
    /// A random environment fault is injected.
    InjectFault,
    /// Clients and operators do their periodic work.
    Tick,
}

/// A directed link: the sender and the receiver.
pub type Route = (Endpoint, Endpoint);
