//! The messages that the replica's threads send to each other.

use crate::shared::byte_budget::Permit;
use crossbeam_channel::{Receiver, Sender, TrySendError, bounded};
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, ReplicaId, Request, Signed, Timestamp, Verified, VerifiedMessage};
use pbft_network::ConnectionId;
use pbft_protocol::agreement::JournalPosition;
use pbft_replica::Order;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Capacity of the executor's query queue.
pub const QUERY_QUEUE_CAPACITY: usize = 64;

/// What other threads tell the core.
pub enum CoreMessage {
    /// From another replica.
    Message { from: ReplicaId, message: Box<VerifiedMessage> },
    /// Of a client, on this connection, from whoever has this transport key.
    Request { origin: (ConnectionId, PublicKey), request: Box<Verified<Signed<Request>>>, permit: Permit },
    /// A connection to another replica is up.
    PeerUp(ReplicaId),
}

/// What other threads tell the executor.
pub enum ExecutorMessage {
    /// Something to do.
    Command(Order),
    /// A client asks what became of a request.
    RequestStatus { connection: ConnectionId, query: u64, client: ClientId, timestamp: Timestamp },
    /// Pending questions keep it awake no longer than this; the node stops.
    Stop,
}

/// Hands on what a client wants to know. A quarter of the queue is for replicas (R19); without room the question is lost, and the
/// client asks again.
pub fn send_client_query(queries: &Sender<ExecutorMessage>, query: ExecutorMessage) -> Result<(), TrySendError<ExecutorMessage>> {
    if queries.len() >= QUERY_QUEUE_CAPACITY / 4 * 3 {
        return Err(TrySendError::Full(query));
    }
    queries.try_send(query)
}

/// How the journal tells how far it is: a number and a nudge, so that it never waits for the core.
#[derive(Clone)]
pub struct JournalWaker {
    position: Arc<AtomicU64>,
    wake: Sender<()>,
}

impl JournalWaker {
    pub fn new() -> (Self, Receiver<()>) {
        let (wake, woken) = bounded(1);
        (Self { position: Arc::new(AtomicU64::default()), wake }, woken)
    }

    pub fn durable(&self, position: JournalPosition) {
        self.position.store(position.0, Ordering::Release);
        self.wake();
    }

    /// Has the core look again how the journal is doing.
    pub fn wake(&self) {
        match self.wake.try_send(()) {
            Ok(()) | Err(TrySendError::Full(()) | TrySendError::Disconnected(())) => {}
        }
    }

    pub fn position(&self) -> JournalPosition {
        JournalPosition(self.position.load(Ordering::Acquire))
    }
}
