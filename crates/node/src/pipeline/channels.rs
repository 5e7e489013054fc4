//! The messages that the replica's threads send to each other.

use crate::pipeline::sender::ReturnPath;
use crate::shared::byte_budget::Permit;
use crossbeam_channel::{Sender, TrySendError};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, ClientId, ClusterAction, Epoch, ReplicaId, Request, Signed, Timestamp, Verified, VerifiedMessage};
use pbft_network::ConnectionId;
use pbft_protocol::agreement::{JournalPosition, UnverifiedVote};
use pbft_replica::{EpochNotice, ExecutorCommand, FromExecutor};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Capacity of the executor's query queue.
pub const QUERY_QUEUE_CAPACITY: usize = 64;

/// A message from the ingress thread to the core thread.
pub enum CoreMessage {
    /// A message from another replica, verified in `epoch`.
    Message { epoch: Epoch, from: ReplicaId, message: Box<VerifiedMessage> },
    /// A vote from another replica in `epoch`, which the core verifies if it needs it (R33).
    Vote { epoch: Epoch, from: ReplicaId, vote: UnverifiedVote },
    /// A verified client request. `origin` is the connection and transport key that it arrived with.
    Request { origin: (ConnectionId, PublicKey), request: Box<Verified<Signed<Request>>>, permit: Permit },
    /// A connection to another replica is up.
    PeerUp(ReplicaId),
    /// A client waits for a stable checkpoint.
    CheckpointRequest,
}

/// A message to the executor thread.
pub enum ExecutorMessage {
    /// A command for the execution state machine.
    Command(ExecutorCommand),
    /// A command that a peer's message in this epoch caused.
    FromPeer(Epoch, ExecutorCommand),
    /// The core has entered the newest epoch of this chain.
    EnterEpoch(Chain),
    /// A client's query for a READY signature.
    Ready { path: Box<ReturnPath>, query: u64, action: ClusterAction },
    /// A client's query for the status of a request.
    RequestStatus { connection: ConnectionId, peer: PublicKey, query: u64, client: ClientId, timestamp: Timestamp },
    /// A client's query for its timestamp floor.
    TimestampFloor { connection: ConnectionId, peer: PublicKey, query: u64, client: ClientId },
    /// A client's read or query has been put into its own queue.
    Wake,
    /// Stops the thread, even if queries are still queued.
    Stop,
}

/// A message from the executor or the snapshot thread to the core thread.
pub enum ExecutorReport {
    Execution(FromExecutor),
    Epoch(EpochNotice),
    /// This replica's report of its clock (R25) or of a round (R40), to be ordered.
    Request(Box<Verified<Signed<Request>>>),
}

/// Queues a client's query for the executor. A quarter of the queue is reserved for replicas (R19). If the rest is full, the
/// query is dropped and the client retries.
pub fn send_client_query(queries: &Sender<ExecutorMessage>, query: ExecutorMessage) -> Result<(), TrySendError<ExecutorMessage>> {
    if queries.len() >= QUERY_QUEUE_CAPACITY / 4 * 3 {
        return Err(TrySendError::Full(query));
    }
    queries.try_send(query)
}

/// Passes the durable position from the journal thread to the core. It is an atomic, so the journal never blocks.
#[derive(Clone, Default)]
pub struct DurablePosition(Arc<AtomicU64>);

impl DurablePosition {
    pub fn set(&self, position: JournalPosition) {
        self.0.store(position.0, Ordering::Release);
    }

    pub fn get(&self) -> JournalPosition {
        JournalPosition(self.0.load(Ordering::Acquire))
    }
}
