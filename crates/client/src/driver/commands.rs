//! The commands that handles send to the driver.

use crate::coalesce::Caller;
use crate::reads::PendingRead;
use crate::{Accepted, ClientError, Reservation};
use pbft_message::{Blob, Chain, ClientMessage, Fetch, ReplicaId, ReplicaMessage, Request, Signed, Timestamp};
use tokio::sync::{mpsc, oneshot};

/// Receives the first answer of each replica to a query.
pub(crate) type AnswerSender = mpsc::Sender<(ReplicaId, ReplicaMessage)>;

pub(crate) type ReservationSender = oneshot::Sender<Result<Reservation, ClientError>>;

/// A command from a [`Client`](crate::Client) handle to the driver.
pub(crate) enum Command {
    Request(QueuedRequest),
    Operation(Blob, Caller),
    Read(PendingRead),
    Reserve(ReservationSender),
    Query { query: u64, message: ClientMessage, answers: AnswerSender },
    Fetch { fetch: Fetch, replicas: Vec<ReplicaId>, answers: AnswerSender },
    Repeat(u64),
    Withdraw(u64),
    Close(oneshot::Sender<()>),
}

/// Work that waits for a place in the session's window.
pub(crate) enum Queued {
    Request(QueuedRequest),
    Reservation(ReservationSender),
}

impl Queued {
    pub fn is_awaited(&self) -> bool {
        match self {
            Self::Request(request) => !request.done.is_closed(),
            Self::Reservation(done) => !done.is_closed(),
        }
    }
}

/// A request that has not been passed to the session yet.
pub(crate) struct QueuedRequest {
    pub submission: Submission,
    pub receipt: Option<ReceiptOrder>,
    /// Receives the timestamp before the request is sent. If the receiver is gone, the request is not sent.
    pub submitted: oneshot::Sender<Timestamp>,
    pub done: oneshot::Sender<Result<Accepted, ClientError>>,
}

/// The content of a request: new operations, a retry, or an already signed request.
pub(crate) enum Submission {
    New(Vec<Blob>),
    Retry(Timestamp, Vec<Blob>),
    Raw(Signed<Request>),
}

impl Submission {
    /// A copy to submit if the timestamp turns out to be taken. There is none if the caller chose the timestamp.
    pub fn spare(&self) -> Option<Self> {
        match self {
            Self::New(operations) => Some(Self::New(operations.clone())),
            Self::Retry(..) | Self::Raw(_) => None,
        }
    }
}

/// The query for attestations that is sent together with a request.
pub(crate) struct ReceiptOrder {
    pub query: u64,
    pub answers: AnswerSender,
    /// Receives the signed request, and the chain whose replicas were asked.
    pub signed: oneshot::Sender<(Signed<Request>, Chain)>,
    /// Closes when the caller has the receipt or gives up.
    pub finished: oneshot::Receiver<()>,
}
