//! The capability of running several requests at once (R40).

use super::context::Context;
use pbft_message::Blobs;

/// Runs consecutive requests of a batch in one call, for a service to which each call is costly.
///
/// The groups are the same at every replica and in every replay. Operators' requests are in none, and may still reach
/// [`Service::execute`](super::Service::execute). A service that wraps one with this capability and changes `execute` must
/// implement it too, or the groups pass it by.
pub trait Groups {
    /// Runs requests in order, and returns the results of each request's operations. The results of one request must fit its
    /// `max_result_bytes` together.
    fn execute_group(&mut self, requests: &[GroupedRequest<'_>]) -> Vec<Vec<Vec<u8>>>;
}

/// One request of a group.
#[derive(Clone, Copy, Debug)]
pub struct GroupedRequest<'a> {
    /// The context of its operations. Within a group, only the client differs.
    pub context: Context,
    /// Its operations.
    pub operations: &'a Blobs,
}
