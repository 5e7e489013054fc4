//! Tests that no operator alone adds, re-keys or finally revokes a client of a service without a policy (R8).

use super::fixture::*;
use super::safeguards::{fixture, send};
use pbft_message::*;

fn alone(fixture: &mut Fixture, operation: &MembershipOperation) -> MembershipResult {
    MembershipResult::decode(&send(fixture, 10, operation.encode())).unwrap()
}

fn proposal(fixture: &Fixture, operations: &[MembershipOperation]) -> PolicyChange {
    let edits = ClientEdits { revision: fixture.executor.revisions().clients, operations: operations.to_vec() };
    edits.proposed(fixture.executor.configuration())
}

/// Has client 0 submit a change with these operators' signatures. Returns `None` if it ran as an ordinary operation.
fn submit(fixture: &mut Fixture, change: &PolicyChange, signers: &[u64]) -> Option<Result<(), PolicyRefusal>> {
    let approvals = signers.iter().map(|number| Approval::sign(&change.digest(), &key(1000 + 2 * number))).collect();
    codec::decode(&send(fixture, 0, ClusterOperation::ChangePolicy { change: change.clone(), approvals }.encode())).ok()
}

fn together(fixture: &mut Fixture, operations: &[MembershipOperation]) -> Result<(), PolicyRefusal> {
    submit(fixture, &proposal(fixture, operations), &[11, 12]).unwrap()
}

fn status(fixture: &Fixture, number: u64) -> Option<ClientStatus> {
    fixture.executor.clients().find(|(listed, _)| *listed == client(number)).map(|(_, status)| status)
}

fn add(number: u64, role: ClientRole) -> MembershipOperation {
    MembershipOperation::Add { client: entry(number), role }
}

fn rotate(number: u64) -> MembershipOperation {
    MembershipOperation::Rotate { client: ClientEntry { transport_key: key(5000 + number).public(), ..entry(number) } }
}

fn revoke(number: u64) -> MembershipOperation {
    MembershipOperation::Revoke { client: client(number) }
}

fn withdraw(fixture: &mut Fixture, change: &PolicyChange) -> Result<Vec<ClientId>, WithdrawalError> {
    let operation = ClusterOperation::SetWithdrawn { change: PostedChange::Policy(change.clone()), is_withdrawn: true };
    codec::decode(&send(fixture, 11, operation.encode())).unwrap()
}

fn suspended(fixture: &mut Fixture) -> Vec<ClientId> {
    codec::decode(&send(fixture, 11, ClusterOperation::Suspended((0..6).map(client).collect()).encode())).unwrap()
}

#[test]
fn r08_adding_or_rekeying_a_client_needs_the_threshold() {
    for operation in [add(5, ClientRole::Write), add(5, ClientRole::Read), rotate(1), rotate(10), rotate(11)] {
        let mut fixture = fixture(CLIENT_CHANGES_PROTOCOL);
        let mut expected = fixture.executor.authorised();
        assert_eq!(alone(&mut fixture, &operation), MembershipResult::Refused(MembershipError::NeedsApprovals));
        let change = proposal(&fixture, std::slice::from_ref(&operation));
        let too_few = ChangeError::TooFewSignatures { found: 1, required: 2 };
        assert_eq!(submit(&mut fixture, &change, &[10]), Some(Err(too_few.into())));
        assert_eq!(fixture.executor.authorised(), expected);

        assert_eq!(submit(&mut fixture, &change, &[10, 12]), Some(Ok(())));
        let (MembershipOperation::Add { client, .. } | MembershipOperation::Rotate { client }) = operation else { unreachable!() };
        expected.insert(client.signing_key, client.transport_key);
        assert_eq!(fixture.executor.authorised(), expected);
        assert!(fixture.executor.clients_changed());
        assert_eq!(fixture.executor.end_of_epoch(), None);
    }
}

#[test]
fn r08_one_operators_revocation_is_a_suspension_that_the_threshold_ends_or_makes_final() {
    let mut fixture = fixture(CLIENT_CHANGES_PROTOCOL);
    together(&mut fixture, &[add(5, ClientRole::Read)]).unwrap();
    for number in [1, 2, 5] {
        assert_eq!(alone(&mut fixture, &revoke(number)), MembershipResult::Done);
    }
    assert_eq!(alone(&mut fixture, &revoke(1)), MembershipResult::Refused(MembershipError::Revoked(client(1))));

    let mut fixture = fixture.restored();
    assert_eq!(suspended(&mut fixture), [1, 2, 5].map(client));
    together(&mut fixture, &[add(1, ClientRole::Write), revoke(2), add(5, ClientRole::Write)]).unwrap();
    let authorised = |number, role| Some(ClientStatus::Client { transport_key: entry(number).transport_key, role });
    let expected = [authorised(1, ClientRole::Write), Some(ClientStatus::Revoked), authorised(5, ClientRole::Read)];
    assert_eq!([1, 2, 5].map(|number| status(&fixture, number)), expected);
    assert_eq!(suspended(&mut fixture), []);
    assert_eq!(together(&mut fixture, &[add(2, ClientRole::Write)]), Err(MembershipError::Revoked(client(2)).into()));
}

#[test]
fn r08_an_approved_change_of_the_clients_applies_once_and_whole() {
    let mut fixture = fixture(CLIENT_CHANGES_PROTOCOL);
    assert_eq!(
        together(&mut fixture, &[add(5, ClientRole::Write), revoke(10)]),
        Err(MembershipError::IsOperator(client(10)).into())
    );
    assert_eq!(status(&fixture, 5), None);

    let change = proposal(&fixture, &[add(5, ClientRole::Write)]);
    assert_eq!(submit(&mut fixture, &change, &[11, 12]), Some(Ok(())));
    alone(&mut fixture, &revoke(5));
    let mut fixture = fixture.restored();
    assert_eq!(submit(&mut fixture, &change, &[11, 12]), Some(Err(PolicyRefusal::StaleClients)));
    assert_eq!(status(&fixture, 5), Some(ClientStatus::Revoked));
    assert_eq!(send(&mut fixture, 10, ClusterOperation::ClientRevision.encode()), codec::encode(&Some(1_u64)));
}

#[test]
fn r36_an_approval_of_a_change_of_the_clients_can_be_withdrawn_until_it_is_applied() {
    let mut fixture = fixture(CLIENT_CHANGES_PROTOCOL);
    let change = proposal(&fixture, &[rotate(1)]);
    assert_eq!(withdraw(&mut fixture, &change), Ok(vec![client(11)]));
    assert_eq!(submit(&mut fixture, &change, &[11, 12]), Some(Err(ChangeError::TooFewSignatures { found: 1, required: 2 }.into())));
    assert_eq!(submit(&mut fixture, &change, &[10, 12]), Some(Ok(())));
    assert_eq!(withdraw(&mut fixture, &change), Err(WithdrawalError::TooLate));
}

#[test]
fn r36_withdrawals_from_stale_changes_of_the_clients_do_not_count_towards_the_limit() {
    let mut fixture = fixture(CLIENT_CHANGES_PROTOCOL);
    let next = ClientEdits { revision: 1, operations: vec![rotate(2)] }.proposed(fixture.executor.configuration());
    assert_eq!(withdraw(&mut fixture, &next), Ok(vec![client(11)]));
    for number in 100..356 {
        let change = proposal(&fixture, &[revoke(number)]);
        let expected = if number < 355 { Ok(vec![client(11)]) } else { Err(WithdrawalError::TooMany) };
        assert_eq!(withdraw(&mut fixture, &change), expected);
    }

    let mut fixture = fixture.restored();
    together(&mut fixture, &[rotate(1)]).unwrap();
    let change = proposal(&fixture, &[revoke(355)]);
    assert_eq!(withdraw(&mut fixture, &change), Ok(vec![client(11)]));
    assert_eq!(submit(&mut fixture, &next, &[11, 12]), Some(Err(ChangeError::TooFewSignatures { found: 1, required: 2 }.into())));
}

#[test]
fn r08_released_versions_keep_their_rules_for_clients() {
    let mut fixture = fixture(SAFEGUARDS_PROTOCOL);
    let change = proposal(&fixture, &[add(5, ClientRole::Write)]);
    assert_eq!(submit(&mut fixture, &change, &[11, 12]), None);
    let malformed = MembershipResult::Refused(MembershipError::Malformed).encode();
    let reinstate = ClusterOperation::Reinstate { change: PostedChange::Policy(change), seen: SequenceNumber(1) };
    for operation in [ClusterOperation::ClientRevision, ClusterOperation::Suspended(Vec::new()), reinstate] {
        assert_eq!(send(&mut fixture, 10, operation.encode()), malformed);
    }
    for operation in [add(5, ClientRole::Write), rotate(1), revoke(2)] {
        assert_eq!(alone(&mut fixture, &operation), MembershipResult::Done);
    }
}
