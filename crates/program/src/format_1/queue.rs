//! Turns requests into calls, divides those into messages, and collects each request's results within its limit.

use crate::lines::{Call, MAX_CALLS, MAX_TEXT_BYTES};
use pbft_message::ClientId;
use pbft_message::call::{MIN_RESULT_BYTES, RESULT_TOO_LARGE, as_read_only, refusal};
use pbft_protocol::service::GroupedRequest;

/// The way in which an operation is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Execute,
    Read,
    NotUtf8,
}

/// An operation that waits for its result.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Queued<'a> {
    pub kind: Kind,
    client: ClientId,
    operation: &'a str,
    /// The index of its request in the group.
    request: usize,
}

impl<'a> Queued<'a> {
    pub fn new(request: usize, client: ClientId, operation: &'a [u8]) -> Self {
        let (kind, bytes) = as_read_only(operation).map_or((Kind::Execute, operation), |rest| (Kind::Read, rest));
        match str::from_utf8(bytes) {
            Ok(operation) => Self { kind, client, operation, request },
            Err(_) => Self { kind: Kind::NotUtf8, client, operation: "", request },
        }
    }
}

/// The calls as the program gets them.
pub(crate) fn to_calls(queue: &[Queued<'_>]) -> Vec<Call> {
    Call::list(queue.iter().map(|queued| (Some(queued.client), Call::of(queued.operation))))
}

/// Splits off the first calls that can share a message: those of one kind, within the limits.
pub(crate) fn split_message<'q, 'a>(queue: &'q [Queued<'a>]) -> (&'q [Queued<'a>], &'q [Queued<'a>]) {
    let kind = queue.first().map(|first| first.kind);
    let mut bytes = 0_usize;
    let fits = |queued: &&Queued<'_>| {
        bytes = bytes.saturating_add(queued.operation.len());
        Some(queued.kind) == kind && bytes <= MAX_TEXT_BYTES
    };
    let count = queue.iter().take(MAX_CALLS).take_while(fits).count();
    queue.split_at(count.max(1).min(queue.len()))
}

/// The results of a group of requests.
///
/// Each call has room reserved for the refusal [`RESULT_TOO_LARGE`]. A refusal that was cut off could pass for a success.
pub(crate) struct Results {
    requests: Vec<RequestResults>,
}

struct RequestResults {
    results: Vec<Vec<u8>>,
    /// The bytes that are neither used nor reserved.
    spare_bytes: usize,
}

impl Results {
    /// Queues the operations of a group. A valid genesis leaves room for the refusals of any request.
    /// A request without that room does not run, and gets no results.
    pub fn prepare<'a>(group: &[GroupedRequest<'a>]) -> (Self, Vec<Queued<'a>>) {
        let mut requests = Vec::with_capacity(group.len());
        let mut queue = Vec::with_capacity(group.len());
        for (index, &GroupedRequest { context, operations }) in group.iter().enumerate() {
            let spare_bytes = context.max_result_bytes.checked_sub(MIN_RESULT_BYTES.saturating_mul(operations.len()));
            if spare_bytes.is_some() {
                queue.extend(operations.each().map(|operation| Queued::new(index, context.client, operation)));
            }
            requests.push(RequestResults { results: Vec::new(), spare_bytes: spare_bytes.unwrap_or(0) });
        }
        (Self { requests }, queue)
    }

    /// Whether these results of the next calls fit their requests.
    pub fn fit(&self, calls: &[Queued<'_>], results: &[Vec<u8>]) -> bool {
        let mut request = None;
        let mut spare_bytes = 0;
        for (call, result) in calls.iter().zip(results) {
            if request.replace(call.request) != Some(call.request) {
                spare_bytes = self.requests.get(call.request).map_or(0, |request| request.spare_bytes);
            }
            let Some(left) = spare_bytes.saturating_add(MIN_RESULT_BYTES).checked_sub(result.len()) else { return false };
            spare_bytes = left;
        }
        true
    }

    /// Adds the next call's result, or the refusal [`RESULT_TOO_LARGE`] if that does not fit.
    pub fn push(&mut self, call: &Queued<'_>, result: Vec<u8>) {
        let Some(request) = self.requests.get_mut(call.request) else { return };
        let room = request.spare_bytes.saturating_add(MIN_RESULT_BYTES);
        let result = if result.len() <= room { result } else { refusal(RESULT_TOO_LARGE) };
        request.spare_bytes = room.saturating_sub(result.len());
        request.results.push(result);
    }

    pub fn finish(self) -> Vec<Vec<Vec<u8>>> {
        self.requests.into_iter().map(|request| request.results).collect()
    }
}
