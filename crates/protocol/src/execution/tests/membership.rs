//! Tests of adding, revoking and listing clients, rotating their keys, and read-only roles (R8).

use super::fixture::*;
use crate::execution::client_table::ClientTable;
use crate::execution::*;
use pbft_crypto::PublicKey;
use pbft_message::*;

/// The client number that the genesis lists as an operator.
const OPERATOR: u64 = 10;
/// A client number that is not in the genesis.
const NEWCOMER: u64 = 11;

fn fixture() -> Fixture {
    fixture_with_result_limit(1024)
}

fn fixture_with_result_limit(max_bytes: usize) -> Fixture {
    Fixture::with(|genesis| {
        genesis.operators = vec![entry(OPERATOR)];
        genesis.service.max_result_bytes = max_bytes;
        genesis.parameters.max_clients = 6;
    })
}

fn add(number: u64, role: ClientRole) -> MembershipOperation {
    MembershipOperation::Add { client: entry(number), role }
}

fn revoke(number: u64) -> MembershipOperation {
    MembershipOperation::Revoke { client: client(number) }
}

/// Executes one membership operation sent by client `number`.
fn send(fixture: &mut Fixture, number: u64, operation: &MembershipOperation) -> Outcome {
    let timestamp = fixture.executor.executed().next().0;
    let request = request_of(&fixture.genesis, number, timestamp, Blobs::new(&[operation.encode()]));
    fixture.batch(vec![request]).replies[0].outcome.clone()
}

/// Executes one operation of the operator and returns its result.
fn order(fixture: &mut Fixture, operation: &MembershipOperation) -> MembershipResult {
    let Outcome::Executed(results) = &send(fixture, OPERATOR, operation) else { panic!("not executed") };
    MembershipResult::decode(results.each().next().unwrap()).unwrap()
}

fn refused(error: MembershipError) -> MembershipResult {
    MembershipResult::Refused(error)
}

fn outcome(fixture: &mut Fixture, number: u64, operation: &str) -> Outcome {
    let timestamp = fixture.executor.executed().next().0;
    fixture.submit(number, timestamp, &[operation]).replies[0].outcome.clone()
}

#[test]
fn r08_a_client_is_served_from_the_request_after_its_addition_and_never_after_its_revocation() {
    let mut fixture = fixture();
    let unknown = Outcome::Refused(RequestRefusal::UnknownClient);
    assert_eq!(outcome(&mut fixture, NEWCOMER, "set a 1"), unknown);
    assert!(!fixture.executor.clients_changed());
    assert_eq!(order(&mut fixture, &add(NEWCOMER, ClientRole::Write)), MembershipResult::Done);
    assert!(fixture.executor.clients_changed() && !fixture.executor.clients_changed());
    assert!(matches!(order(&mut fixture, &MembershipOperation::List { after: None }), MembershipResult::Clients { .. }));
    assert!(!fixture.executor.clients_changed(), "listing changes nothing");
    assert!(fixture.executor.windows().contains_key(&client(NEWCOMER)));
    assert_eq!(fixture.executor.authorised()[&client(NEWCOMER)], entry(NEWCOMER).transport_key);
    let request = fixture.request(NEWCOMER, 40, &["append a x"]);
    assert_eq!(fixture.batch(vec![request.clone()]).replies[0].outcome, executed(&["x"]));
    assert_eq!(order(&mut fixture, &revoke(NEWCOMER)), MembershipResult::Done);
    assert!(!fixture.executor.windows().contains_key(&client(NEWCOMER)));
    assert!(!fixture.executor.authorised().contains_key(&client(NEWCOMER)));
    assert_eq!(fixture.batch(vec![request]).replies[0].outcome, unknown, "even its earlier request is refused");
    assert_eq!(fixture.executor.request_state(client(NEWCOMER), Timestamp(40)), RequestState::UnknownClient);
    assert_eq!(order(&mut fixture, &add(NEWCOMER, ClientRole::Write)), refused(MembershipError::Revoked(client(NEWCOMER))));
    fixture.reach_checkpoint();
    assert_eq!(fixture.value("a").as_deref(), Some("x"));
}

#[test]
fn r08_a_read_only_client_cannot_write() {
    let mut fixture = fixture();
    order(&mut fixture, &add(NEWCOMER, ClientRole::Read));
    assert!(matches!(outcome(&mut fixture, NEWCOMER, "time"), Outcome::Executed(_)));
    let read_only = Outcome::Refused(RequestRefusal::ReadOnly);
    assert_eq!(outcome(&mut fixture, NEWCOMER, "set a 1"), read_only);
    let replies = fixture.submit(NEWCOMER, 90, &["time", "set a 1"]).replies;
    assert_eq!(replies[0].outcome, read_only, "one write refuses the whole request");
    fixture.reach_checkpoint();
    assert_eq!(fixture.value("a"), None);
}

#[test]
fn r08_an_operation_whose_result_would_be_truncated_has_no_effect() {
    for (budget, is_added) in [(3, false), (4, true)] {
        let mut fixture = fixture_with_result_limit(budget);
        send(&mut fixture, OPERATOR, &add(NEWCOMER, ClientRole::Write));
        assert_eq!(fixture.executor.authorised().contains_key(&client(NEWCOMER)), is_added, "{budget} bytes");
    }
}

/// Agreement counts the request as ordered, so a retransmission must be answered from the table, or it would never be (R2, R10).
#[test]
fn r08_a_refused_write_is_recorded_and_never_evicted() {
    let mut fixture = Fixture::with(|genesis| {
        genesis.operators = vec![entry(OPERATOR)];
        genesis.parameters.max_cached_result_bytes = 100;
    });
    order(&mut fixture, &add(NEWCOMER, ClientRole::Read));
    let request = fixture.request(NEWCOMER, 90, &["set a 1"]);
    let reply = fixture.batch(vec![request.clone()]).replies[0].clone();
    assert_eq!(reply.outcome, Outcome::Refused(RequestRefusal::ReadOnly));
    for _ in 0..4 {
        outcome(&mut fixture, 0, "set a 2");
    }
    assert_eq!(fixture.batch(vec![request]).replies[0], reply);
    let again = fixture.restored();
    for executor in [&fixture.executor, &again.executor] {
        assert_eq!(executor.windows()[&client(NEWCOMER)].admits(Timestamp(90)), Admission::Ordered);
        assert_eq!(executor.answer(client(NEWCOMER), Timestamp(90), reply.view), Some(reply.clone()));
    }
}

#[test]
fn r08_only_operators_change_who_is_authorised() {
    let mut fixture = fixture();
    assert_eq!(send(&mut fixture, 0, &add(NEWCOMER, ClientRole::Write)), executed(&["what?"]), "the operation goes to the service");
    assert!(!fixture.executor.clients_changed());
    assert_eq!(outcome(&mut fixture, NEWCOMER, "time"), Outcome::Refused(RequestRefusal::UnknownClient));
}

#[test]
fn r08_invalid_operations_are_refused_without_effect() {
    let mut fixture = fixture();
    let before = fixture.executor.authorised();
    let add_with = |transport_key| MembershipOperation::Add {
        client: ClientEntry { transport_key, ..entry(NEWCOMER) },
        role: ClientRole::Write,
    };
    let invalid = PublicKey::from_bytes([0; 32]);
    let cases = [
        (add(0, ClientRole::Read), MembershipError::AlreadyAuthorised(client(0))),
        (add(OPERATOR, ClientRole::Read), MembershipError::IsOperator(client(OPERATOR))),
        (revoke(OPERATOR), MembershipError::IsOperator(client(OPERATOR))),
        (revoke(NEWCOMER), MembershipError::Unknown(client(NEWCOMER))),
        (add_with(key(1).public()), MembershipError::KeyInUse(key(1).public())),
        (add_with(client(NEWCOMER).0), MembershipError::KeyInUse(client(NEWCOMER).0)),
        (add_with(invalid), MembershipError::BadKey(invalid)),
    ];
    for (operation, error) in cases {
        assert_eq!(order(&mut fixture, &operation), refused(error), "{operation:?}");
    }
    assert_eq!(fixture.executor.authorised(), before);
    order(&mut fixture, &add(NEWCOMER, ClientRole::Read));
    let full = refused(MembershipError::TooManyClients { maximum: 6 });
    assert_eq!(order(&mut fixture, &add(NEWCOMER + 1, ClientRole::Read)), full);
    order(&mut fixture, &revoke(NEWCOMER));
    assert_eq!(order(&mut fixture, &add(NEWCOMER + 1, ClientRole::Read)), full, "revoked clients still count");
}

#[test]
fn r08_invalid_keys_and_keys_in_use_are_refused() {
    let mut fixture = fixture();
    let before = fixture.executor.authorised();
    let (invalid, replicas) = (PublicKey::from_bytes([0; 32]), key(1).public());
    for (key, error) in [(invalid, MembershipError::BadKey(invalid)), (replicas, MembershipError::KeyInUse(replicas))] {
        let signs = ClientEntry { signing_key: ClientId(key), ..entry(NEWCOMER) };
        let connects = ClientEntry { transport_key: key, ..entry(NEWCOMER) };
        for client in [signs, connects] {
            let add = MembershipOperation::Add { client, role: ClientRole::Write };
            assert_eq!(order(&mut fixture, &add), refused(error.clone()), "{add:?}");
        }
        for number in [0, OPERATOR] {
            assert_eq!(order(&mut fixture, &rotate(number, key)), refused(error.clone()), "{number}");
        }
    }
    assert_eq!(fixture.executor.authorised(), before);
}

#[test]
fn r08_revocation_frees_cached_results_consistently_with_a_restore() {
    let mut fixture = Fixture::with(|genesis| {
        genesis.operators = vec![entry(OPERATOR)];
        genesis.service.max_result_bytes = 1024;
        genesis.parameters.max_cached_result_bytes = 4 * 42;
    });
    for (number, timestamp) in [(0, 1), (1, 2), (0, 3)] {
        fixture.submit(number, timestamp, &["fill 10"]);
    }
    order(&mut fixture, &revoke(0));
    let mut restored = fixture.restored();
    // The operator's result, client 1's and the two new ones fit in the cache only if client 0's were freed.
    for fixture in [&mut fixture, &mut restored] {
        for timestamp in [20, 21] {
            fixture.submit(2, timestamp, &["fill 10"]);
        }
        let answer = fixture.executor.answer(client(1), Timestamp(2), View(0)).unwrap();
        assert_eq!(answer.outcome, executed(&["xxxxxxxxxx"]));
    }
    assert_eq!(fixture.reach_checkpoint(), restored.reach_checkpoint());
}

fn rotate(number: u64, transport_key: pbft_crypto::PublicKey) -> MembershipOperation {
    MembershipOperation::Rotate { client: ClientEntry { transport_key, ..entry(number) } }
}

#[test]
fn r08_rotating_a_transport_key_keeps_the_role_and_executed_requests() {
    let mut fixture = fixture();
    let request = fixture.request(0, 1, &["append a x"]);
    assert_eq!(fixture.batch(vec![request.clone()]).replies[0].outcome, executed(&["x"]));
    for number in [0, OPERATOR] {
        let new = key(5000 + number).public();
        assert_eq!(order(&mut fixture, &rotate(number, new)), MembershipResult::Done);
        assert!(fixture.executor.clients_changed());
        assert_eq!(fixture.executor.authorised()[&client(number)], new);
        assert_eq!(order(&mut fixture, &rotate(number, new)), refused(MembershipError::KeyInUse(new)), "its own current key");
    }
    assert_eq!(fixture.batch(vec![request]).replies[0].outcome, executed(&["x"]), "answered again, and not executed again");
    order(&mut fixture, &add(NEWCOMER, ClientRole::Read));
    order(&mut fixture, &rotate(NEWCOMER, key(6000).public()));
    assert_eq!(outcome(&mut fixture, NEWCOMER, "set a 1"), Outcome::Refused(RequestRefusal::ReadOnly), "its role stays");
    let other = key(1).public();
    assert_eq!(order(&mut fixture, &rotate(0, other)), refused(MembershipError::KeyInUse(other)), "a replica's key");
    assert_eq!(
        order(&mut fixture, &rotate(NEWCOMER + 1, key(6001).public())),
        refused(MembershipError::Unknown(client(NEWCOMER + 1)))
    );
    order(&mut fixture, &revoke(NEWCOMER));
    assert_eq!(order(&mut fixture, &rotate(NEWCOMER, key(6002).public())), refused(MembershipError::Revoked(client(NEWCOMER))));
    // The new key is part of the state, and an earlier snapshot keeps the old one.
    let frozen = fixture.executor.local();
    order(&mut fixture, &rotate(0, key(6003).public()));
    let before = ClientTable::restore(&fixture.genesis, &client_chunks(&frozen)).unwrap().status(client(0));
    assert_eq!(before.and_then(|status| status.transport_key()), Some(key(5000).public()));
    fixture.reach_checkpoint();
    let after = ClientTable::restore(&fixture.genesis, &client_chunks(&fixture.executor.local())).unwrap().status(client(0));
    assert_eq!(after.and_then(|status| status.transport_key()), Some(key(6003).public()));
}

#[test]
fn r08_the_listing_is_complete_for_any_page_size() {
    let pages: [(usize, &[usize]); 5] = [(2, &[2, 2, 2]), (3, &[3, 3]), (4, &[4, 2]), (6, &[6]), (8, &[6])];
    for (limit, lengths) in pages {
        let mut fixture = fixture_with_result_limit(limit * 128);
        order(&mut fixture, &add(NEWCOMER, ClientRole::Read));
        order(&mut fixture, &revoke(1));
        let mut listed = Vec::new();
        for (page, length) in lengths.iter().enumerate() {
            let after = listed.last().map(|(client, _)| *client);
            let MembershipResult::Clients { clients, more } = order(&mut fixture, &MembershipOperation::List { after }) else {
                panic!("no list")
            };
            assert_eq!((clients.len(), more), (*length, page + 1 < lengths.len()), "page {page} of {limit}");
            listed.extend(clients);
        }
        assert_statuses(&listed);
    }
}

fn assert_statuses(listed: &[(ClientId, ClientStatus)]) {
    let status = |number| listed.iter().find(|(id, _)| *id == client(number)).map(|(_, status)| *status);
    assert_eq!(status(1), Some(ClientStatus::Revoked));
    assert_eq!(
        status(NEWCOMER),
        Some(ClientStatus::Client { transport_key: entry(NEWCOMER).transport_key, role: ClientRole::Read })
    );
    assert_eq!(status(OPERATOR), Some(ClientStatus::Operator { transport_key: entry(OPERATOR).transport_key }));
}

#[test]
fn r08_the_authorised_clients_are_part_of_the_state() {
    let mut fixture = fixture();
    let unchanged = Fixture::with(|genesis| *genesis = (*fixture.genesis).clone()).reach_checkpoint();
    order(&mut fixture, &add(NEWCOMER, ClientRole::Read));
    order(&mut fixture, &revoke(0));
    let certificate = fixture.reach_stable();
    assert_ne!(certificate.digest, unchanged);
    let restored = ClientTable::restore(&fixture.genesis, &client_chunks(&fixture.executor.local())).unwrap();
    assert_eq!(restored.status(client(0)), Some(ClientStatus::Revoked));
    let reader = ClientStatus::Client { transport_key: entry(NEWCOMER).transport_key, role: ClientRole::Read };
    assert_eq!(restored.status(client(NEWCOMER)), Some(reader));
    assert_eq!(restored.windows(), fixture.executor.windows());
}
