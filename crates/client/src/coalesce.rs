//! Coalesces the operations submitted while a request is in flight into one request with one signature.

use crate::{Accepted, ClientError, Executed};
use pbft_message::{Blob, Parameters, RequestRefusal, Timestamp};
use pbft_protocol::session::RequestError;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// Maximum size of a coalesced request's operations; a larger operation is sent alone. Larger requests would gain little,
/// because the primary batches requests anyway.
const MAX_BYTES: usize = 256 << 10;
/// Upper bound on the encoded size of a request without its operations.
const REQUEST_OVERHEAD: usize = 256;
/// Upper bound on the encoding overhead of one operation.
const OPERATION_OVERHEAD: usize = 8;

/// One operation and the channels to its caller.
pub(crate) struct Operation {
    pub bytes: Blob,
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
            // The client table records this refusal, which proves that the request never runs (R8).
            let may_split = operations.len() > 1 && error == RequestError::Refused(RequestRefusal::ReadOnly);
            let outcome = || if may_split { Ok(None) } else { Err(ClientError::after_sending(timestamp, error.clone())) };
            return operations.into_iter().for_each(|done| drop(done.send(outcome())));
        }
    };
    for (done, result) in operations.into_iter().zip(results) {
        let _ = done.send(Ok(Some(Executed { timestamp, sequence, result })));
    }
}

/// The queue of operations waiting for the next request.
#[derive(Default)]
pub(crate) struct Coalescer {
    waiting: VecDeque<Operation>,
    bytes: usize,
}

impl Coalescer {
    pub fn push(&mut self, operation: Operation) {
        self.bytes = self.bytes.saturating_add(cost(&operation));
        self.waiting.push_back(operation);
    }

    /// Removes the operations whose futures were dropped.
    pub fn drop_cancelled(&mut self) {
        self.waiting.retain(|operation| !operation.done.is_closed());
        self.bytes = self.waiting.iter().map(cost).sum();
    }

    /// Takes the operations of the next request. While a coalesced request is in flight, only a full request is formed.
    pub fn next_request(&mut self, is_in_flight: bool, limits: &Parameters) -> Option<Vec<Operation>> {
        let max_bytes = MAX_BYTES.min(limits.max_request_bytes.saturating_sub(REQUEST_OVERHEAD));
        let is_full = self.waiting.len() >= limits.max_operations || self.bytes >= max_bytes;
        if self.waiting.is_empty() || (is_in_flight && !is_full) {
            return None;
        }
        let (mut request, mut bytes) = (Vec::new(), 0_usize);
        while let Some(next) = self.waiting.pop_front() {
            let size = cost(&next);
            let fits = request.len() < limits.max_operations && bytes.saturating_add(size) <= max_bytes;
            if !fits && !request.is_empty() {
                self.waiting.push_front(next);
                break;
            }
            self.bytes = self.bytes.saturating_sub(size);
            bytes = bytes.saturating_add(size);
            request.push(next);
        }
        Some(request)
    }
}

fn cost(operation: &Operation) -> usize {
    operation.bytes.len().saturating_add(OPERATION_OVERHEAD)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(coalescer: &mut Coalescer, sizes: &[usize]) {
        for size in sizes {
            coalescer.push(Operation { bytes: vec![0; *size].into(), submitted: oneshot::channel().0, done: oneshot::channel().0 });
        }
    }

    fn next(coalescer: &mut Coalescer, is_in_flight: bool, limits: &Parameters) -> Option<Vec<usize>> {
        let request = coalescer.next_request(is_in_flight, limits)?;
        Some(request.iter().map(|operation| operation.bytes.len()).collect())
    }

    #[test]
    fn a_lone_operation_is_sent_at_once_and_later_ones_are_coalesced() {
        let (mut coalescer, limits) = (Coalescer::default(), Parameters::default());
        assert_eq!(next(&mut coalescer, false, &limits), None);
        push(&mut coalescer, &[1]);
        assert_eq!(next(&mut coalescer, false, &limits), Some(vec![1]));
        push(&mut coalescer, &[2, 3]);
        assert_eq!(next(&mut coalescer, true, &limits), None);
        push(&mut coalescer, &[4]);
        assert_eq!(next(&mut coalescer, false, &limits), Some(vec![2, 3, 4]));
    }

    #[test]
    fn a_full_request_does_not_wait() {
        let (mut coalescer, limits) = (Coalescer::default(), Parameters { max_operations: 3, ..Parameters::default() });
        push(&mut coalescer, &[1, 2, 3, 4]);
        assert_eq!(next(&mut coalescer, true, &limits), Some(vec![1, 2, 3]));
        assert_eq!(next(&mut coalescer, true, &limits), None);
    }

    #[test]
    fn cancelled_operations_do_not_count_towards_a_full_request() {
        let (mut coalescer, limits) = (Coalescer::default(), Parameters::default());
        push(&mut coalescer, &[MAX_BYTES]);
        coalescer.drop_cancelled();
        push(&mut coalescer, &[1]);
        assert_eq!(next(&mut coalescer, true, &limits), None);
        assert_eq!(next(&mut coalescer, false, &limits), Some(vec![1]));
    }

    #[test]
    fn a_request_is_bounded_in_bytes_and_a_large_operation_is_sent_alone() {
        let (mut coalescer, limits) = (Coalescer::default(), Parameters::default());
        let half = MAX_BYTES / 2 - OPERATION_OVERHEAD;
        push(&mut coalescer, &[half, half, 1, MAX_BYTES, 2]);
        assert_eq!(next(&mut coalescer, true, &limits), Some(vec![half, half]));
        assert_eq!(next(&mut coalescer, true, &limits), Some(vec![1]));
        assert_eq!(next(&mut coalescer, true, &limits), Some(vec![MAX_BYTES]));
        assert_eq!(next(&mut coalescer, true, &limits), None);
        assert_eq!(next(&mut coalescer, false, &limits), Some(vec![2]));
    }
}
