//! Tests that no operator re-keys another, and that a withdrawn approval does not count (R8, R36).

use super::fixture::*;
use pbft_message::*;

const OPERATORS: [u64; 3] = [10, 11, 12];

/// A cluster in which two of the three operators must sign.
pub fn fixture(protocol: u16) -> Fixture {
    Fixture::with(|genesis| {
        genesis.operators = OPERATORS.map(entry).into();
        genesis.service = ServiceParameters::default();
        genesis.set_protocol_version(protocol);
    })
}

pub fn send(fixture: &mut Fixture, sender: u64, operation: Vec<u8>) -> Vec<u8> {
    let timestamp = fixture.executor.executed().next().0;
    let request = request_of(&fixture.genesis, sender, timestamp, Blobs::new(&[operation]));
    let Outcome::Executed(results) = &fixture.batch(vec![request]).replies[0].outcome else { panic!("not executed") };
    results.each().next().unwrap().to_vec()
}

fn quota(fixture: &Fixture, bytes: u64) -> Change {
    fixture.executor.configuration().propose(Amendment::Quota { bytes })
}

/// Returns `None` if the bytes ran as an ordinary operation.
fn set(fixture: &mut Fixture, sender: u64, change: &Change, is_withdrawn: bool) -> Option<Result<Vec<ClientId>, WithdrawalError>> {
    let operation = ClusterOperation::SetWithdrawn { change: PostedChange::Configuration(change.clone()), is_withdrawn };
    codec::decode(&send(fixture, sender, operation.encode())).ok()
}

pub fn signed(change: &Change, signers: &[u64]) -> ClusterAction {
    let keys: Vec<_> = signers.iter().map(|number| key(1000 + 2 * number)).collect();
    ClusterAction::Change(Box::new(SignedChange::new(change.clone(), &keys)))
}

/// Submits a change with READY signatures, which a quorum may have given before a withdrawal.
fn apply(fixture: &mut Fixture, action: ClusterAction) -> bool {
    submit(fixture, action) == ClusterOperation::DONE
}

pub fn submit(fixture: &mut Fixture, action: ClusterAction) -> Vec<u8> {
    let ready = |id| {
        let (replica, action) = (ReplicaId(id), action.digest());
        let signer = Signer::new(replica, domain(&fixture.genesis), key(2 * u64::from(id)));
        (replica, signer.sign(Ready { action, replica }).signature())
    };
    let ready = (0..3).map(ready).collect();
    send(fixture, 0, ClusterOperation::Apply { action, ready }.encode())
}

#[test]
fn r08_an_operator_replaces_its_own_transport_key_but_not_that_of_another() {
    let rotate = |fixture: &mut Fixture, target: u64| {
        let client = ClientEntry { transport_key: key(5000 + target).public(), ..entry(target) };
        MembershipResult::decode(&send(fixture, 10, MembershipOperation::Rotate { client }.encode())).unwrap()
    };
    let mut current = fixture(SAFEGUARDS_PROTOCOL);
    assert_eq!(rotate(&mut current, 11), MembershipResult::Refused(MembershipError::IsOperator(client(11))));
    assert_eq!(current.executor.authorised()[&client(11)], entry(11).transport_key);
    assert_eq!(rotate(&mut current, 10), MembershipResult::Done);
    assert_eq!(rotate(&mut fixture(FAST_PATH_PROTOCOL), 11), MembershipResult::Done, "released versions keep their results");
}

#[test]
fn r36_a_withdrawn_approval_does_not_count_until_its_operator_reinstates_it() {
    let mut fixture = fixture(SAFEGUARDS_PROTOCOL);
    let change = quota(&fixture, 2048);
    assert_eq!(set(&mut fixture, 0, &change, true), None, "a client cannot withdraw");
    assert_eq!(set(&mut fixture, 11, &change, true), Some(Ok(vec![client(11)])));

    let mut fixture = fixture.restored();
    assert_eq!(set(&mut fixture, 10, &change, false), Some(Ok(vec![client(11)])), "nobody reinstates another's approval");
    let action = signed(&change, &[10, 11]);
    assert_eq!(fixture.executor.check_action(&action), Err(ChangeError::TooFewSignatures { found: 1, required: 2 }));
    assert!(!apply(&mut fixture, action.clone()));
    assert!(fixture.executor.check_action(&signed(&quota(&fixture, 4096), &[10, 11])).is_ok());

    assert_eq!(set(&mut fixture, 11, &change, false), Some(Ok(vec![])));
    // The epoch ends at the next checkpoint, and one more request must come before it.
    fixture.reach_checkpoint();
    assert!(apply(&mut fixture, action));
    assert_eq!(set(&mut fixture, 11, &change, true), Some(Err(WithdrawalError::TooLate)));
}

#[test]
fn r36_a_request_that_the_primary_holds_back_does_not_undo_a_later_withdrawal() {
    let mut fixture = fixture(ORDERED_WITHDRAWALS_PROTOCOL);
    let change = quota(&fixture, 2048);
    let reinstate = |fixture: &mut Fixture, seen| -> Result<Vec<ClientId>, WithdrawalError> {
        let operation = ClusterOperation::Reinstate { change: PostedChange::Configuration(change.clone()), seen };
        codec::decode(&send(fixture, 11, operation.encode())).unwrap()
    };
    let still_withdrawn = Ok(vec![client(11)]);
    set(&mut fixture, 11, &change, true);
    assert_eq!(set(&mut fixture, 11, &change, false), Some(still_withdrawn.clone()), "the request that comes with each approval");
    let before_second_withdrawal = fixture.executor.executed();
    set(&mut fixture, 11, &change, true);
    let with_second_withdrawal = fixture.executor.executed();

    // These requests have higher timestamps than the withdrawal, as those from a machine whose clock is ahead do.
    let mut fixture = fixture.restored();
    assert_eq!(reinstate(&mut fixture, before_second_withdrawal), still_withdrawn);
    assert_eq!(reinstate(&mut fixture, with_second_withdrawal), still_withdrawn);
    assert!(!apply(&mut fixture, signed(&change, &[10, 11])));

    assert_eq!(reinstate(&mut fixture, with_second_withdrawal.next()), Ok(vec![]));
    assert!(apply(&mut fixture, signed(&change, &[10, 11])));
}

#[test]
fn r36_a_hand_off_names_only_the_approvals_that_counted() {
    let mut fixture = fixture(SAFEGUARDS_PROTOCOL);
    let change = quota(&fixture, 2048);
    set(&mut fixture, 11, &change, true);
    assert!(apply(&mut fixture, signed(&change, &OPERATORS)));
    fixture.reach_stable();
    let approvals = fixture.executor.hand_off().unwrap().change.approvals;
    assert_eq!(Vec::from_iter(approvals.iter().map(|approval| approval.operator)), [client(10), client(12)]);
}

#[test]
fn r36_an_operator_can_fill_only_its_own_list_of_withdrawals() {
    let mut fixture = fixture(SAFEGUARDS_PROTOCOL);
    let changes: Vec<Change> = (0..=256).map(|number| quota(&fixture, 2048 + number)).collect();
    for change in &changes[..256] {
        assert_eq!(set(&mut fixture, 10, change, true), Some(Ok(vec![client(10)])));
    }
    assert_eq!(set(&mut fixture, 10, &changes[256], true), Some(Err(WithdrawalError::TooMany)));
    assert_eq!(set(&mut fixture, 10, &changes[0], true), Some(Ok(vec![client(10)])), "a repeat");
    assert_eq!(set(&mut fixture, 11, &changes[256], true), Some(Ok(vec![client(11)])));
}

#[test]
fn r36_released_versions_run_a_withdrawal_as_an_ordinary_operation() {
    let mut fixture = fixture(FAST_PATH_PROTOCOL);
    let change = quota(&fixture, 2048);
    assert_eq!(set(&mut fixture, 11, &change, true), None);
    assert!(apply(&mut fixture, signed(&change, &[10, 11])));
}
