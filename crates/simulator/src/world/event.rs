use crate::world::frame::Frame;
use pbft_message::ReplicaId;
use std::rc::Rc;

/// Something that happens at a time.
pub enum Event {
    /// A frame of a replica's process arrives at another's.
    Frame {
        from: u32,
        to: u32,
        frame: Rc<Frame>,
    },
    /// A client's frame arrives at a process.
    Request {
        client: u32,
        to: u32,
        bytes: Rc<[u8]>,
    },
    /// A process's answer arrives at a client.
    Reply {
        from: ReplicaId,
        client: u32,
        bytes: Rc<[u8]>,
    },
    /// A process has a connection to a replica.
    PeerUp {
        process: u32,
        peer: ReplicaId,
    },
    /// A client has a connection to a replica.
    Connected {
        client: u32,
        replica: ReplicaId,
    },
    /// The disk has come to what a process's journal wants.
    Journal {
        process: u32,
        incarnation: u64,
    },
    /// A process's executor has come to its next order.
    Execute {
        process: u32,
        incarnation: u64,
    },
    /// A full disk has room again.
    FreeDisk {
        process: u32,
    },
    /// A process's snapshot is to be written.
    SaveSnapshot {
        process: u32,
        incarnation: u64,
    },
    Start {
        process: u32,
    },
    Resume {
        process: u32,
    },
    /// A client sends its next request.
    Submit {
        client: u32,
    },
    /// Of a replica's disk.
    CopyDisk {
        process: u32,
    },
    /// A replica forgets.
    LoseDisk {
        process: u32,
    },
    /// Somebody looks after a replica that halted.
    Operator {
        process: u32,
    },
    /// Something befalls the environment.
    InjectFault,
}
