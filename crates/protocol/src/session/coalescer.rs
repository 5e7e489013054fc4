//! Coalesces the operations submitted while a request is in flight into one request with one signature.

use super::RequestError;
use pbft_invariant::deduct;
use pbft_message::{Blob, Parameters, RequestRefusal};
use std::collections::VecDeque;

/// Maximum size of a coalesced request's operations; a larger operation is sent alone. Larger requests would gain little,
/// because the primary batches requests anyway.
const MAX_BYTES: usize = 256 << 10;
/// Upper bound on the encoded size of a request without its operations.
const REQUEST_OVERHEAD: usize = 256;
/// Upper bound on the encoding overhead of one operation.
const OPERATION_OVERHEAD: usize = 8;

/// The queue of operations waiting for the next request. `C` identifies the caller of each one.
#[derive(Clone, Debug)]
pub struct Coalescer<C> {
    waiting: VecDeque<(Blob, C)>,
    bytes: usize,
}

impl<C> Default for Coalescer<C> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), bytes: 0 }
    }
}

impl<C> Coalescer<C> {
    /// Queues an operation.
    pub fn push(&mut self, operation: Blob, caller: C) {
        self.bytes = self.bytes.saturating_add(cost(&operation));
        self.waiting.push_back((operation, caller));
    }

    /// Whether no operation waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Removes the operations whose callers no longer wait.
    pub fn retain(&mut self, is_waiting: impl Fn(&C) -> bool) {
        self.waiting.retain(|(_, caller)| is_waiting(caller));
        self.bytes = self.waiting.iter().map(|(operation, _)| cost(operation)).sum();
    }

    /// Takes the operations of the next request. While a coalesced request is in flight, only a full request is formed.
    pub fn next_request(&mut self, is_in_flight: bool, limits: &Parameters) -> Option<Vec<(Blob, C)>> {
        let max_bytes = MAX_BYTES.min(limits.max_request_bytes.saturating_sub(REQUEST_OVERHEAD));
        let is_full = self.waiting.len() >= limits.max_operations || self.bytes >= max_bytes;
        if self.waiting.is_empty() || (is_in_flight && !is_full) {
            return None;
        }
        let (mut request, mut bytes) = (Vec::new(), 0_usize);
        while let Some(next) = self.waiting.pop_front() {
            let size = cost(&next.0);
            let fits = request.len() < limits.max_operations && bytes.saturating_add(size) <= max_bytes;
            if !fits && !request.is_empty() {
                self.waiting.push_front(next);
                break;
            }
            deduct(&mut self.bytes, size);
            bytes = bytes.saturating_add(size);
            request.push(next);
        }
        Some(request)
    }
}

/// Whether the operations of a coalesced request that ended with `error` are signed again, each in a request of its own.
///
/// One write makes a read-only client's whole request fail, although its reads could succeed. The client table records that refusal,
/// which proves that the request never runs (R8).
pub fn may_resend_alone(operations: usize, error: &RequestError) -> bool {
    operations > 1 && *error == RequestError::Refused(RequestRefusal::ReadOnly)
}

fn cost(operation: &Blob) -> usize {
    operation.len().saturating_add(OPERATION_OVERHEAD)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(coalescer: &mut Coalescer<()>, sizes: &[usize]) {
        for size in sizes {
            coalescer.push(vec![0; *size].into(), ());
        }
    }

    fn next(coalescer: &mut Coalescer<()>, is_in_flight: bool, limits: &Parameters) -> Option<Vec<usize>> {
        let request = coalescer.next_request(is_in_flight, limits)?;
        Some(request.iter().map(|(operation, ())| operation.len()).collect())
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
        coalescer.retain(|()| false);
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
