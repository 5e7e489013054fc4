//! The result of a coalesced operation, and the channels through which its caller gets it.

use crate::{Accepted, ClientError};
use pbft_message::{Blob, RequestRefusal, SequenceNumber, Timestamp};
use pbft_protocol::session::{RequestError, may_resend_alone};
use tokio::sync::oneshot;

/// The channels to the caller of one operation.
pub(crate) struct Caller {
    /// Receives the timestamp before the request is sent. If the receiver is gone, the operation is omitted.
    pub submitted: oneshot::Sender<Timestamp>,
    pub done: ResultSender,
}

/// An operation's result channel. `Ok(None)` means that the shared request can never run, but the operation may succeed alone.
pub(crate) type ResultSender = oneshot::Sender<Result<Option<Executed>, ClientError>>;

/// Sends each operation of a completed request its own result.
pub(crate) fn send_results(operations: Vec<ResultSender>, timestamp: Timestamp, completion: Result<Accepted, RequestError>) {
    let Accepted { sequence, results, .. } = match completion {
        Ok(accepted) => accepted,
        Err(error) => {
            // Another process with the same key has taken the timestamp, so this request never runs (R8).
            let is_taken = error == RequestError::Refused(RequestRefusal::TimestampReused);
            let may_split = is_taken || may_resend_alone(operations.len(), &error);
            let outcome = || if may_split { Ok(None) } else { Err(ClientError::after_sending(timestamp, error.clone())) };
            return operations.into_iter().for_each(|done| drop(done.send(outcome())));
        }
    };
    for (done, result) in operations.into_iter().zip(results) {
        let _ = done.send(Ok(Some(Executed { timestamp, sequence, result })));
    }
}

/// The result of one operation, which may have shared its request with others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// The request's timestamp.
    pub timestamp: Timestamp,
    /// The sequence number at which the request was ordered.
    pub sequence: SequenceNumber,
    /// The service's result.
    pub result: Blob,
}
