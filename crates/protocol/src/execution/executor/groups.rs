//! Passes consecutive ordinary requests to a service at once (R40).

use super::BatchExecutor;
use crate::service::{Capabilities, Capability, Context, GroupedRequest, Service};
use pbft_message::{Blobs, ClientStatus, ClusterOperation, Request, RequestState, SequenceNumber, Signed};
use std::collections::{BTreeMap, VecDeque};

impl<S: Service> BatchExecutor<S> {
    /// Runs as many of the first requests as form a group, and returns their results. The caller must record them in order.
    pub(super) fn run_group(&mut self, sequence: SequenceNumber, requests: &[Signed<Request>]) -> VecDeque<Blobs> {
        if !self.service.has(Capability::Groups) {
            return VecDeque::new();
        }
        let max_result_bytes = self.genesis.service.max_result_bytes;
        let mut group = Vec::new();
        let mut latest = BTreeMap::new();
        for request in requests {
            // Recording a request can turn a later one into a duplicate or make it too old, but not one with a higher timestamp.
            let ascends = latest.insert(request.client, request.timestamp).is_none_or(|earlier| earlier < request.timestamp);
            if !ascends || !self.is_ordinary(request) {
                break;
            }
            let context = Context { client: request.client, time: self.time, sequence, max_result_bytes };
            group.push(GroupedRequest { context, operations: &request.operations });
        }
        let Some(service) = self.service.as_groups_mut().filter(|_| !group.is_empty()) else { return VecDeque::new() };
        let mut results = service.execute_group(&group);
        // Every request of the group has run, whatever the service returns.
        results.resize(group.len(), Vec::new());
        results.into_iter().map(|results| truncated(results, max_result_bytes)).collect()
    }

    /// Whether a request is new, may run, and concerns only the service. A group could not keep a marked read from writing.
    fn is_ordinary(&self, request: &Request) -> bool {
        matches!(self.clients.status(request.client), Some(ClientStatus::Client { .. }))
            && !self.clients.is_replica(request.client)
            && matches!(self.clients.request_state(request.client, request.timestamp), RequestState::NotExecuted)
            && self.may_run(request)
            && request.operations.each().all(|operation| self.marked_read(operation).is_none())
            && request.operations.each().next().and_then(ClusterOperation::decode).is_none()
    }
}

fn truncated(mut results: Vec<Vec<u8>>, mut budget: usize) -> Blobs {
    for result in &mut results {
        result.truncate(budget);
        budget = budget.saturating_sub(result.len());
    }
    Blobs::new(&results)
}
