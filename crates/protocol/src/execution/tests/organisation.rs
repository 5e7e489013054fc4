//! Tests that a change of an organisation takes effect whole or not at all, in a service without a policy (R22).

use super::fixture::*;
use super::safeguards::{fixture, send, signed, submit};
use pbft_message::*;
use std::collections::BTreeMap;

/// Replica 3, operator 12 and client 3 make way for new keys, among them operator 13 and client 4.
fn replacement() -> OrganisationChange {
    let keys = ReplicaEntry { signing_key: key(500).public(), transport_key: key(501).public() };
    OrganisationChange {
        leaving_replica: Some(ReplicaId(3)),
        joining_replica: Some(JoiningReplica { keys, address: Address::Configured(ReplicaId(3)) }),
        add_operators: vec![entry(13)],
        remove_operators: vec![client(12)],
        threshold: 3,
        add_clients: vec![entry(4)],
        revoke_clients: vec![client(3)],
        ..OrganisationChange::default()
    }
}

fn action(fixture: &Fixture, change: OrganisationChange) -> ClusterAction {
    signed(&fixture.executor.configuration().propose(Amendment::Organisation(Box::new(change))), &[10, 11])
}

/// The numbers of the authorised clients and operators.
fn authorised(fixture: &Fixture) -> Vec<u64> {
    let all = fixture.executor.authorised();
    (0..20).filter(|number| all.contains_key(&client(*number))).collect()
}

#[test]
fn r22_an_organisation_is_replaced_whole_also_in_a_state_that_was_transferred_meanwhile() {
    let mut original = fixture(ORGANISATIONS_PROTOCOL);
    let action = action(&original, replacement());
    assert_eq!(submit(&mut original, action), ClusterOperation::DONE);
    assert_eq!(authorised(&original), [0, 1, 2, 4, 10, 11, 12]);

    let restored = original.restored();
    let mut states = Vec::new();
    for mut fixture in [original, restored] {
        fixture.executor.enter_epoch(Epoch(1));
        assert_eq!(authorised(&fixture), [0, 1, 2, 4, 10, 11, 13]);
        let next = fixture.executor.configuration();
        assert_eq!((next.replica_with(key(500).public()), next.threshold()), (Some(ReplicaId(3)), 3));
        states.push(fixture.reach_checkpoint());
    }
    assert_eq!(states[0], states[1]);
}

#[test]
fn r22_nothing_changes_if_one_client_of_an_organisation_is_refused() {
    let shares_key = ClientEntry { transport_key: entry(13).transport_key, ..entry(4) };
    let cases = [
        (vec![shares_key], vec![client(3)], PolicyRefusal::Client(MembershipError::KeyInUse(entry(13).transport_key))),
        (vec![entry(4)], vec![client(3), client(9)], PolicyRefusal::Client(MembershipError::Unknown(client(9)))),
        (vec![entry(4)], vec![client(3), client(10)], PolicyRefusal::Client(MembershipError::IsOperator(client(10)))),
    ];
    for (add_clients, revoke_clients, refusal) in cases {
        let mut fixture = fixture(ORGANISATIONS_PROTOCOL);
        let action = action(&fixture, OrganisationChange { add_clients, revoke_clients, ..replacement() });
        assert_eq!(ClusterOperation::decode_refusal(&submit(&mut fixture, action)), Some(refusal));
        assert_eq!(authorised(&fixture), [0, 1, 2, 3, 10, 11, 12]);
        assert_eq!(fixture.executor.end_of_epoch(), None);
    }
}

#[test]
fn r22_an_invalid_change_of_an_organisation_gets_no_ready_and_runs_as_an_ordinary_operation() {
    let cases = [
        (FAST_PATH_PROTOCOL, replacement(), "Unsupported"),
        (ORGANISATIONS_PROTOCOL, OrganisationChange { joining_replica: None, ..replacement() }, "InvalidChange"),
        (ORGANISATIONS_PROTOCOL, OrganisationChange { threshold: 4, ..replacement() }, "InvalidChange"),
        (ORGANISATIONS_PROTOCOL, OrganisationChange { policy_edits: vec![0], ..replacement() }, "InvalidChange"),
        (ORGANISATIONS_PROTOCOL, OrganisationChange { revoke_clients: vec![client(3); 1024], ..replacement() }, "InvalidChange"),
        (ORGANISATIONS_PROTOCOL, OrganisationChange { policy_revision: 1, ..replacement() }, "StaleProposal"),
    ];
    for (protocol, change, reason) in cases {
        let mut fixture = fixture(protocol);
        let action = action(&fixture, change);
        assert_eq!(fixture.executor.check_action(&action).unwrap_err().name(), reason);
        assert_eq!(submit(&mut fixture, action), b"what?");
        assert_eq!(authorised(&fixture), [0, 1, 2, 3, 10, 11, 12]);
        assert_eq!(fixture.executor.end_of_epoch(), None);
    }
}

/// A cluster in which `operator` has run these operations alone. One more client fills its table.
fn prepared_by(operator: u64, operations: &[MembershipOperation]) -> Fixture {
    let mut fixture = Fixture::with(|genesis| {
        genesis.operators = [10, 11, 12].map(entry).into();
        genesis.service = ServiceParameters::default();
        genesis.parameters.max_clients = 8;
        genesis.set_protocol_version(ORGANISATIONS_PROTOCOL);
    });
    for operation in operations {
        assert_eq!(MembershipResult::decode(&send(&mut fixture, operator, operation.encode())), Ok(MembershipResult::Done));
    }
    fixture
}

fn add(client: ClientEntry) -> MembershipOperation {
    MembershipOperation::Add { client, role: ClientRole::Read }
}

/// Makes the replacement, and enters the next epoch from a snapshot.
fn replaced(mut fixture: Fixture) -> Fixture {
    let action = action(&fixture, replacement());
    fixture.executor.check_action(&action).unwrap();
    assert_eq!(submit(&mut fixture, action), ClusterOperation::DONE);
    let mut restored = fixture.restored();
    restored.executor.enter_epoch(Epoch(1));
    assert_eq!(restored.executor.configuration().replica_with(key(500).public()), Some(ReplicaId(3)));
    restored
}

#[test]
fn r22_the_operator_that_leaves_cannot_block_its_replacement_by_taking_keys_or_filling_the_table() {
    let mut cases = vec![vec![add(entry(30))], vec![add(entry(13)), MembershipOperation::Revoke { client: client(13) }]];
    for taken in Amendment::Organisation(Box::new(replacement())).claimed_keys() {
        cases.push(vec![add(ClientEntry { signing_key: ClientId(taken), ..entry(5) })]);
        cases.push(vec![add(ClientEntry { transport_key: taken, ..entry(5) })]);
        cases.push(vec![MembershipOperation::Rotate { client: ClientEntry { transport_key: taken, ..entry(12) } }]);
    }
    assert_eq!(cases.len(), 20);
    for operations in cases {
        let fixture = replaced(prepared_by(12, &operations));
        let mut found = fixture.executor.authorised();
        found.remove(&client(30));
        let expected = [0, 1, 2, 4, 10, 11, 13].map(|number| (client(number), entry(number).transport_key));
        assert_eq!(found, BTreeMap::from(expected), "{operations:?}");
        let writer = ClientStatus::Client { transport_key: entry(4).transport_key, role: ClientRole::Write };
        assert!(fixture.executor.clients().any(|listed| listed == (client(4), writer)), "{operations:?}");
    }
}

#[test]
fn r22_a_new_client_that_was_revoked_for_good_stays_revoked_and_does_not_block_a_replacement() {
    let fixture = replaced(prepared_by(12, &[add(entry(4)), MembershipOperation::Revoke { client: client(4) }]));
    assert_eq!(authorised(&fixture), [0, 1, 2, 10, 11, 13]);
}

#[test]
fn r22_a_replacement_takes_no_key_from_an_operator_that_stays() {
    let transport_key = key(501).public();
    let mut fixture = prepared_by(11, &[MembershipOperation::Rotate { client: ClientEntry { transport_key, ..entry(11) } }]);
    let action = action(&fixture, replacement());
    let refusal = PolicyRefusal::Client(MembershipError::KeyInUse(transport_key));
    assert_eq!(ClusterOperation::decode_refusal(&submit(&mut fixture, action)), Some(refusal));
    assert_eq!(authorised(&fixture), [0, 1, 2, 3, 10, 11, 12]);
    assert_eq!(fixture.executor.end_of_epoch(), None);
}
