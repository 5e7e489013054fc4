//! Tests that a service which takes groups gets each new request once, and gives the same replies (R40).

use super::fixture::{Fixture, Map, client, entry, genesis, request, request_of};
use crate::capabilities;
use crate::execution::BatchExecutor;
use crate::service::{Context, GroupedRequest, Groups, RestoreError, Service, Snapshot};
use pbft_message::call::read_only;
use pbft_message::{Blobs, ClientRole, MARKED_READS_PROTOCOL, MembershipOperation, Request, Signed};
use std::sync::Arc;

/// Records the size of each group.
#[derive(Default)]
struct Grouping {
    map: Map,
    sizes: Vec<usize>,
}

impl Groups for Grouping {
    fn execute_group(&mut self, requests: &[GroupedRequest<'_>]) -> Vec<Vec<Vec<u8>>> {
        self.sizes.push(requests.len());
        let run = |request: &GroupedRequest<'_>| {
            request.operations.each().map(|operation| self.map.execute(&request.context, operation)).collect()
        };
        requests.iter().map(run).collect()
    }
}

impl Service for Grouping {
    capabilities!(Groups, ..map);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        self.map.execute(context, operation)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.map.snapshot()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.map.restore(chunks)
    }
}

/// The sizes of a batch's groups, after checking that they change neither the replies nor the state.
fn group_sizes(requests: Vec<Signed<Request>>) -> Vec<usize> {
    group_sizes_in(&Fixture::new(), requests)
}

fn group_sizes_in(fixture: &Fixture, requests: Vec<Signed<Request>>) -> Vec<usize> {
    let ordered = fixture.ordered(1, requests);
    let mut plain = BatchExecutor::new(fixture.genesis.clone(), Map::default());
    let mut grouping = BatchExecutor::new(fixture.genesis.clone(), Grouping::default());
    assert_eq!(grouping.execute(&ordered), plain.execute(&ordered));
    let Grouping { map, sizes } = grouping.into_service();
    assert_eq!(map.get("k"), plain.into_service().get("k"));
    sizes
}

fn append(client: u64, timestamp: u64) -> Signed<Request> {
    request(client, timestamp, &[&format!("append k {client}.{timestamp},")])
}

#[test]
fn r40_a_batch_of_new_requests_is_one_group() {
    assert_eq!(group_sizes(vec![append(1, 1), append(2, 1), append(1, 2)]), [3]);
}

#[test]
fn r40_a_request_that_must_not_run_is_in_no_group() {
    assert_eq!(group_sizes(vec![append(1, 1), append(2, 1), append(1, 1), append(2, 2)]), [2, 1], "a duplicate");
    assert_eq!(group_sizes(vec![append(1, 1), request(1, 1, &["time"]), append(1, 2)]), [1, 1], "a reused timestamp");
    assert_eq!(group_sizes(vec![append(1, 1), append(999, 1), append(1, 2)]), [1, 1], "an unknown client");
    let window = genesis().parameters.requests_in_flight;
    let mut requests: Vec<_> = (2..).take(window).map(|timestamp| append(1, timestamp)).collect();
    requests.push(append(1, 1));
    assert_eq!(group_sizes(requests), [window], "a request that the group makes too old");
}

#[test]
fn r40_a_group_follows_the_clients_as_an_operator_changes_them() {
    let fixture = Fixture::with(|genesis| genesis.operators = vec![entry(10)]);
    let manage =
        |timestamp, change: MembershipOperation| request_of(&fixture.genesis, 10, timestamp, Blobs::new(&[change.encode()]));
    let requests = vec![
        fixture.request(1, 1, &["append k a"]),
        manage(1, MembershipOperation::Revoke { client: client(1) }),
        manage(2, MembershipOperation::Add { client: entry(11), role: ClientRole::Read }),
        fixture.request(2, 1, &["append k b"]),
        fixture.request(11, 1, &["time"]),
        fixture.request(11, 2, &["append k reader"]),
        fixture.request(1, 2, &["append k revoked"]),
        fixture.request(2, 2, &["append k c"]),
    ];
    assert_eq!(group_sizes_in(&fixture, requests), [1, 2, 1]);
}

#[test]
fn r21_a_request_with_a_marked_read_is_in_no_group() {
    let fixture = Fixture::with(|genesis| genesis.set_protocol_version(MARKED_READS_PROTOCOL));
    let marked = request_of(&fixture.genesis, 2, 1, Blobs::new(&[read_only(b"time"), read_only(b"append k marked")]));
    let requests = vec![fixture.request(1, 1, &["append k a"]), marked, fixture.request(1, 2, &["append k b"])];
    assert_eq!(group_sizes_in(&fixture, requests), [1, 1]);
}
