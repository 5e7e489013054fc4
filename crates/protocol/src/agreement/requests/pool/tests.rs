//! Tests of the request pool.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing)]

use super::*;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{Authenticator, Blobs, ClientEntry, Parameters, ReplicaEntry, sign_request};
use pbft_samples::first_genesis;
use std::sync::Arc;

/// Maximum requests in flight per client.
const IN_FLIGHT: usize = 8;

fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

fn key(number: u8) -> PublicKey {
    secret(number).public()
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A pool with three clients, numbered in key order, which decides between those that have waited equally long.
struct Fixture {
    requests: RequestPool,
    authenticator: Authenticator,
    clients: Vec<SecretKey>,
}

impl Fixture {
    fn new() -> Self {
        let mut clients: Vec<SecretKey> = (200..203).map(secret).collect();
        clients.sort_by_key(|client| ClientId(client.public()));
        let entry = |client: &SecretKey| ClientEntry { signing_key: ClientId(client.public()), transport_key: client.public() };
        let mut genesis = first_genesis(
            "requests",
            (0..4).map(|id| ReplicaEntry { signing_key: key(2 * id + 1), transport_key: key(2 * id + 2) }).collect(),
        );
        genesis.parameters = Parameters { requests_in_flight: IN_FLIGHT, ..Parameters::default() };
        genesis.clients = clients.iter().map(entry).collect();
        let requests = RequestPool::new(&genesis, 100, 1 << 20);
        Self { requests, authenticator: Authenticator::new(Arc::new(genesis)), clients }
    }

    fn id(&self, client: usize) -> ClientId {
        ClientId(self.clients[client].public())
    }

    fn request(&self, client: usize, timestamp: u64, operation: &[u8]) -> Verified<Signed<Request>> {
        let request = Request { client: self.id(client), timestamp: Timestamp(timestamp), operations: Blobs::new(&[operation]) };
        let signed = sign_request(request, self.authenticator.domain(), &self.clients[client]);
        self.authenticator.verify_requests(vec![signed]).remove(0).unwrap()
    }

    fn add(&mut self, request: &Verified<Signed<Request>>, now: u64, watch: bool) -> Result<Admitted, RequestRefusal> {
        self.requests.add(request.clone(), self.authenticator.domain(), ms(now), watch, Source::Client)
    }

    /// Adds an unwatched ten-byte request for each (client, timestamp).
    fn add_all(&mut self, all: &[(usize, u64)]) {
        for (client, timestamp) in all {
            let request = self.request(*client, *timestamp, &[0; 10]);
            assert_eq!(self.add(&request, 0, false), Ok(Admitted::Waiting));
        }
    }

    fn names(&self, requests: &[Verified<Signed<Request>>]) -> Vec<(usize, u64)> {
        let client = |id: ClientId| (0..3).find(|client| self.id(*client) == id).unwrap();
        requests.iter().map(|request| (client(request.client), request.timestamp.0)).collect()
    }

    fn next_batch(&mut self, max: usize) -> Vec<(usize, u64)> {
        let batch = self.requests.next_batch(ms(0), limits(max, 1 << 20), |_| true);
        self.names(&batch)
    }

    fn batch(&self, all: &[(usize, u64)]) -> Verified<Batch> {
        Batch::of_verified(1, all.iter().map(|(client, timestamp)| self.request(*client, *timestamp, &[0; 10])).collect())
    }

    /// The number of clients with unproposed requests, the number of waiting requests, and their size in bytes.
    fn waiting(&self) -> (usize, usize, usize) {
        (self.requests.round_robin.len(), self.requests.count(), self.requests.bytes())
    }
}

#[test]
fn r18_clients_are_served_round_robin_lowest_timestamp_first() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(2, 9), (0, 3), (0, 1), (1, 5), (2, 8), (0, 2)]);
    assert_eq!(fixture.next_batch(4), [(2, 8), (0, 1), (1, 5), (2, 9)]);
    assert_eq!(fixture.next_batch(4), [(0, 2), (0, 3)]);
    assert_eq!(fixture.waiting().0, 0);
}

#[test]
fn r04_a_request_that_does_not_fit_starts_the_next_batch() {
    let mut fixture = Fixture::new();
    let large = fixture.request(1, 1, &[0; 1000]);
    fixture.add_all(&[(0, 1)]);
    fixture.add(&large, 0, false).unwrap();
    fixture.add_all(&[(2, 1), (0, 2)]);
    let small = fixture.request(0, 1, &[0; 10]).size();
    // The batch itself takes 64 bytes.
    let batch = fixture.requests.next_batch(ms(0), limits(10, small + large.size() + 63), |_| true);
    assert_eq!(fixture.names(&batch), [(0, 1), (2, 1)], "client 2 overtakes, but client 0 gets no second turn");
    let batch = fixture.requests.next_batch(ms(0), limits(10, small + large.size() + 64), |_| true);
    assert_eq!(fixture.names(&batch), [(1, 1), (0, 2)]);
}

#[test]
fn r19_proposed_requests_count_only_towards_twice_the_client_limit() {
    let mut fixture = Fixture::new();
    let one_more = fixture.request(0, 100, &[0; 10]);
    let is_busy = |fixture: &mut Fixture| matches!(fixture.add(&one_more, 0, false), Err(RequestRefusal::Busy { .. }));
    for first in [1, 50] {
        fixture.add_all(&(first..).take(IN_FLIGHT).map(|timestamp| (0, timestamp)).collect::<Vec<_>>());
        assert!(is_busy(&mut fixture));
        assert_eq!(fixture.next_batch(100).len(), IN_FLIGHT);
    }
    assert!(is_busy(&mut fixture));
}

#[test]
fn r10_ordered_requests_leave_the_pool() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(0, 1), (0, 2), (1, 1)]);
    let size = fixture.request(0, 1, &[0; 10]).size();
    assert_eq!(fixture.waiting(), (2, 3, 3 * size));
    fixture.requests.ordered(&fixture.batch(&[(0, 1)]), ms(1));
    assert_eq!(fixture.waiting(), (2, 2, 2 * size));
    fixture.requests.ordered(&fixture.batch(&[(1, 1)]), ms(1));
    assert_eq!(fixture.waiting(), (1, 1, size));
    assert_eq!(fixture.next_batch(10), [(0, 2)]);
    fixture.requests.ordered(&fixture.batch(&[(0, 2)]), ms(1));
    assert_eq!(fixture.waiting(), (0, 0, 0));
    assert!(fixture.requests.waiting.is_empty(), "no entry remains for a client without waiting requests");
    let again = fixture.request(0, 2, &[0; 10]);
    assert_eq!(fixture.add(&again, 1, true), Ok(Admitted::Ordered));
}

#[test]
fn r10_requests_in_a_proposal_are_not_proposed_again() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(0, 1), (0, 2), (1, 1), (2, 1)]);
    fixture.requests.proposed(&fixture.batch(&[(0, 1), (1, 1), (1, 7)]), ms(1));
    assert_eq!(fixture.waiting().0, 2);
    assert_eq!(fixture.next_batch(10), [(0, 2), (2, 1)]);
}

#[test]
fn r19_unproposed_requests_are_counted() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(0, 1), (0, 2), (0, 3), (1, 1), (1, 2), (2, 1)]);
    let size = fixture.request(0, 1, &[0; 10]).size();
    let unproposed = |fixture: &Fixture| fixture.requests.size_unproposed();
    assert_eq!(unproposed(&fixture), (6, 6 * size));
    fixture.next_batch(1);
    assert_eq!(unproposed(&fixture), (5, 5 * size));
    fixture.requests.proposed(&fixture.batch(&[(0, 1), (1, 1), (2, 1)]), ms(1));
    assert_eq!(unproposed(&fixture), (3, 3 * size), "one of them was already proposed");
    fixture.requests.ordered(&fixture.batch(&[(0, 1), (0, 2)]), ms(2));
    assert_eq!(unproposed(&fixture), (2, 2 * size));
    fixture.requests.requeue(ms(3));
    assert_eq!((unproposed(&fixture).0, fixture.requests.count()), (4, 4));
}

#[test]
fn r19_relayed_requests_have_a_bounded_reserve() {
    let mut fixture = Fixture::new();
    let domain = *fixture.authenticator.domain();
    let large = [0; 400 << 10];
    let mut take = |client: usize, timestamp: u64, relayed: bool| {
        let request = fixture.request(client, timestamp, &large);
        fixture.requests.add(request, &domain, ms(0), false, if relayed { Source::Relay } else { Source::Client }).is_ok()
    };
    assert_eq!([take(0, 1, false), take(0, 2, false), take(0, 3, false)], [true, true, false], "the limit is 1 MiB");
    assert_eq!([take(0, 3, true), take(0, 4, true), take(1, 1, true), take(2, 1, true)], [true, false, true, true]);
    let bytes = fixture.requests.bytes();
    assert!(bytes < 2 << 20, "{bytes}");
    let mut fixture = Fixture::new();
    let mut take = |client: usize, timestamp: u64, relayed: bool| {
        let request = fixture.request(client, timestamp, &[0; 700 << 10]);
        fixture.requests.add(request, &domain, ms(0), false, if relayed { Source::Relay } else { Source::Client }).is_ok()
    };
    assert_eq!([take(0, 1, false), take(1, 1, true), take(2, 1, true)], [true, true, false], "the reserve ends at 2 MiB");
}

#[test]
fn r19_a_relayed_request_displaces_a_higher_one_from_the_reserved_entry() {
    let mut fixture = Fixture::new();
    let domain = *fixture.authenticator.domain();
    fixture.add_all(&(50..).take(IN_FLIGHT).map(|timestamp| (0, timestamp)).collect::<Vec<_>>());
    fixture.add_all(&[(1, 1)]);
    let relay = |fixture: &mut Fixture, timestamp: u64| {
        let request = fixture.request(0, timestamp, b"");
        fixture.requests.add(request, &domain, ms(0), false, Source::Relay).is_ok()
    };
    assert_eq!([99, 100, 7, 8, 6].map(|timestamp| relay(&mut fixture, timestamp)), [true, false, true, false, true]);
    assert_eq!(fixture.requests.count(), IN_FLIGHT + 2);
    assert_eq!(fixture.next_batch(2), [(0, 6), (1, 1)]);
    assert!(relay(&mut fixture, 8), "the proposal has vacated the entry");
}

#[test]
fn r10_a_waiting_request_can_become_watched() {
    let mut fixture = Fixture::new();
    let request = fixture.request(0, 1, b"");
    assert_eq!(fixture.add(&request, 1, false), Ok(Admitted::Waiting));
    assert_eq!(fixture.requests.watched_since(), None);
    assert_eq!(fixture.add(&request, 2, true), Ok(Admitted::Watched));
    assert_eq!(fixture.requests.watched_since(), Some(ms(2)));
    assert_eq!(fixture.add(&request, 3, true), Ok(Admitted::Waiting), "`Watched` is returned only once");
    assert_eq!(fixture.requests.watched_since(), Some(ms(2)));
    let other = fixture.request(0, 1, b"other");
    assert_eq!(fixture.add(&other, 4, true), Err(RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS }));
}

#[test]
fn r10_the_timer_follows_the_lowest_watched_request() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(0, 1)]);
    for (timestamp, at) in [(3, 1), (2, 2)] {
        let request = fixture.request(0, timestamp, &[0; 10]);
        fixture.add(&request, at, true).unwrap();
    }
    assert_eq!(fixture.requests.watched_since(), Some(ms(1)), "the arrival of a lower request is no turn");
    fixture.requests.ordered(&fixture.batch(&[(0, 2)]), ms(5));
    assert_eq!(fixture.requests.watched_since(), Some(ms(5)));
    fixture.requests.ordered(&fixture.batch(&[(0, 3)]), ms(6));
    assert_eq!(fixture.requests.watched_since(), None);
}

#[test]
fn r10_reminders_repeat_each_interval_and_restart_in_a_new_view() {
    let mut fixture = Fixture::new();
    let request = fixture.request(0, 1, b"");
    fixture.add(&request, 100, true).unwrap();
    let reminded = |fixture: &mut Fixture, at| fixture.requests.reminders(ms(at), ms(50)).len();
    // The wait must exceed the interval.
    assert_eq!([149, 150, 151].map(|at| reminded(&mut fixture, at)), [0, 0, 1]);
    assert_eq!([152, 201, 202].map(|at| reminded(&mut fixture, at)), [0, 0, 1]);
    fixture.requests.requeue(ms(203));
    assert_eq!([253, 254].map(|at| reminded(&mut fixture, at)), [0, 1]);
}

#[test]
fn r10_a_new_view_requeues_and_watches_all_waiting_requests() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(1, 1), (0, 1), (0, 2)]);
    assert_eq!(fixture.next_batch(2), [(1, 1), (0, 1)]);
    fixture.requests.requeue(ms(7));
    assert_eq!(fixture.requests.watched_since(), Some(ms(7)));
    let again = fixture.request(0, 2, &[0; 10]);
    assert_eq!(fixture.add(&again, 8, true), Ok(Admitted::Waiting), "it is watched already");
    assert_eq!(fixture.next_batch(10), [(0, 1), (1, 1), (0, 2)]);
}

#[test]
fn r18_views_that_order_one_request_each_still_serve_every_client() {
    let (mut fixture, mut served) = (Fixture::new(), Vec::new());
    fixture.add_all(&[(0, 1), (0, 2), (0, 3), (1, 1), (1, 2), (2, 1)]);
    for view in 1..=6 {
        fixture.requests.requeue(ms(view));
        let batch = fixture.next_batch(1);
        fixture.requests.ordered(&fixture.batch(&batch), ms(view));
        served.extend(batch);
    }
    assert_eq!(served, [(0, 1), (1, 1), (2, 1), (0, 2), (1, 2), (0, 3)]);
}

#[test]
fn r14_a_fetched_state_replaces_the_ordered_timestamps_and_authorised_clients() {
    let mut fixture = Fixture::new();
    fixture.add_all(&[(0, 1), (0, 2), (1, 1), (2, 1)]);
    let mut ordered = RequestWindow::new(IN_FLIGHT);
    ordered.insert(Timestamp(1));
    let windows = BTreeMap::from([(fixture.id(0), ordered), (fixture.id(1), RequestWindow::new(IN_FLIGHT))]);
    fixture.requests.restore(windows, ms(1));
    assert_eq!(fixture.next_batch(10), [(0, 2), (1, 1)]);
    let (known, unknown) = (fixture.request(0, 1, b""), fixture.request(2, 2, b""));
    assert_eq!(fixture.add(&known, 2, false), Ok(Admitted::Ordered));
    assert_eq!(fixture.add(&unknown, 2, false), Err(RequestRefusal::UnknownClient));
}

#[test]
fn r19_a_client_without_waiting_requests_is_admitted_to_a_full_pool() {
    let mut fixture = Fixture::new();
    let large = [0; 400 << 10];
    let requests = [(0, 1), (0, 2), (0, 3), (1, 1), (1, 2)].map(|(client, timestamp)| fixture.request(client, timestamp, &large));
    let taken = requests.map(|request| fixture.add(&request, 0, false).is_ok());
    assert_eq!(taken, [true, true, false, true, false]);
}

#[test]
fn r19_a_batch_with_many_operations_gives_every_client_one_turn_and_no_second() {
    let mut fixture = Fixture::new();
    for (client, timestamp) in (0..3).flat_map(|client| (1..=3).map(move |timestamp| (client, timestamp))) {
        let request = Request { client: fixture.id(client), timestamp: Timestamp(timestamp), operations: Blobs::new(&[b""; 1024]) };
        let signed = sign_request(request, fixture.authenticator.domain(), &fixture.clients[client]);
        let verified = fixture.authenticator.verify_requests(vec![signed]).remove(0).unwrap();
        fixture.add(&verified, 0, false).unwrap();
    }
    let mut next = || {
        fixture
            .requests
            .next_batch(ms(0), limits(100, 1 << 20), |_| true)
            .iter()
            .map(|request| request.timestamp.0)
            .collect::<Vec<_>>()
    };
    assert_eq!([next(), next(), next()], [vec![1, 1, 1], vec![2, 2, 2], vec![3, 3, 3]]);
}

#[test]
fn r19_a_batch_with_many_bytes_gives_every_client_one_turn_and_no_second() {
    let mut fixture = Fixture::new();
    let requests = [(0, 1), (0, 2), (0, 3), (1, 1), (1, 2)].map(|(client, timestamp)| fixture.request(client, timestamp, b""));
    requests.iter().for_each(|request| _ = fixture.add(request, 0, false).unwrap());
    let mut next = |full_bytes| {
        let batch = fixture.requests.next_batch(ms(0), BatchLimits { full_bytes, ..limits(100, 1 << 20) }, |_| true);
        fixture.names(&batch)
    };
    assert_eq!([next(1), next(2 * requests[0].size())], [[(0, 1), (1, 1)], [(0, 2), (1, 2)]]);
}

fn limits(max_requests: usize, max_bytes: usize) -> BatchLimits {
    BatchLimits { max_requests, max_bytes, full_operations: 2048, full_bytes: max_bytes }
}
