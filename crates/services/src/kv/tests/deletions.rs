//! Tests large deletions and the ends of large leases, and that the documented limits can be reached.

use super::version_2::{Fixture, SECOND, delete, transaction};
use crate::kv::*;
use pbft_message::codec;
use pbft_protocol::service::{AccessControl, Clock, PreauthorisedClients, Service};

fn fill(fixture: &mut Fixture, lease: LeaseId, keys: u32) {
    for start in (0..keys).step_by(5000) {
        let put = |number| Action::Put(Put { lease: Some(lease), ..Put::new(format!("{lease}/{number:058}"), "") });
        fixture.actions(transaction((start..keys.min(start + 5000)).map(put).collect()));
        repay_debts(fixture);
    }
}

/// Batches repay debts while no time passes.
fn repay_debts(fixture: &mut Fixture) {
    fixture.context.sequence.0 += 1000;
}

fn grant(fixture: &mut Fixture, id: LeaseId, ttl: u64) {
    fixture.run(Command::Grant { id, ttl, sent: SECOND }).unwrap();
}

/// Gives or takes the right to compact.
pub fn set_trust(fixture: &mut Fixture, is_trusted: bool) {
    let edits = vec![PolicyEdit::Account(DEFAULT_ACCOUNT.to_owned(), AccountEdit::Compaction(is_trusted))];
    fixture.store.change_policy(&fixture.context, &codec::encode(&edits), &mut PreauthorisedClients).unwrap();
}

fn report(fixture: &mut Fixture, milliseconds: u64) {
    fixture.store.advance_clock(milliseconds * 1000, milliseconds * 1000);
}

#[test]
#[ignore = "a long scenario"]
fn r25_only_an_account_that_may_compact_deletes_a_large_range_and_the_pause_ends_no_lease() {
    let mut fixture = Fixture::new();
    fill(&mut fixture, 0, 70_000);
    grant(&mut fixture, 1, 5);
    let all = Command::Action(delete(KeyRange::prefix("0/")));
    set_trust(&mut fixture, false);
    assert_eq!(fixture.run(all.clone()).unwrap_err().refusal(), Some(Refusal::Work));
    set_trust(&mut fixture, true);
    repay_debts(&mut fixture);
    let refused = Action::Delete { keys: KeyRange::prefix("0/"), previous: true };
    assert_eq!(fixture.run(Command::Action(refused)), Err(StoreError::ResultTooLarge));
    // These batches would repay any other command.
    fixture.context.sequence.0 += 600;
    assert_eq!(fixture.run(all.clone()), Err(StoreError::Busy));
    repay_debts(&mut fixture);
    assert_eq!(fixture.actions(all), [ActionResult::Delete { revision: 16, deleted: 70_000, previous: Vec::new() }]);

    // The lease falls due after the pause of one deletion, but within that of both.
    report(&mut fixture, 6000);
    assert!(fixture.run(Command::Renew { id: 1, sent: 6 * SECOND }).is_ok());
}

#[test]
fn r19_long_keys_cost_more_to_delete_from_version_4_on() {
    for (version, on_lease, refusal) in [(3, 2400, None), (4, 1249, Some(Refusal::Work))] {
        let mut fixture = Fixture::of_version(version);
        set_trust(&mut fixture, false);
        grant(&mut fixture, 1, 100);
        let mut attached = 0;
        for number in 0..2400 {
            let put = Put::new(format!("k{number:04}{:4091}", ""), "");
            if fixture.run(Put { lease: Some(1), ..put.clone() }).is_ok() {
                attached += 1;
            } else {
                fixture.run(put).unwrap();
            }
            repay_debts(&mut fixture);
        }
        assert_eq!(attached, on_lease);
        let deleted = fixture.run(Command::Action(delete(KeyRange::prefix("k"))));
        assert_eq!(deleted.err().map(|error| error.refusal().unwrap()), refusal);
    }
}

#[test]
fn r19_a_client_in_debt_can_delete_any_key_that_it_can_put() {
    let mut fixture = Fixture::new();
    set_trust(&mut fixture, false);
    let costly = transaction((0..9000).map(|number| Action::Put(Put::new(number.to_string(), ""))).collect());
    fixture.actions(costly.clone());
    assert_eq!(fixture.run(costly), Err(StoreError::Busy));

    let key = [b'k'; 1500];
    fixture.run(Put::new(key, "")).unwrap();
    let deleted = fixture.actions(Command::Action(delete(KeyRange::key(key))));
    assert_eq!(deleted, [ActionResult::Delete { revision: 4, deleted: 1, previous: Vec::new() }]);
}

#[test]
fn r25_a_backlog_of_expiring_leases_is_not_taken_for_an_outage() {
    for (version, first_report, left) in [(3, 11_000, 2), (4, 11_000, 0), (4, 13_000, 3)] {
        let mut fixture = Fixture::of_version(version);
        for (id, ttl, keys) in [(1, 10, 8000), (2, 10, 0), (3, 11, 0)] {
            grant(&mut fixture, id, ttl);
            fill(&mut fixture, id, keys);
        }
        report(&mut fixture, first_report + 100);
        let mut fixture = fixture.restored();
        report(&mut fixture, 14_000);
        let ResponseBody::Leases(ids) = fixture.run(Command::Leases).unwrap().body else { panic!("not leases") };
        assert_eq!(ids.len(), left, "version {version}, from {first_report} ms");
    }
}

#[test]
fn r25_a_users_renewals_are_cheap_however_many_keys_the_lease_has() {
    let mut fixture = Fixture::new();
    grant(&mut fixture, 1, 10);
    fill(&mut fixture, 1, 5000);
    let permission = Permission { key: b"1"[..].into(), range_end: b"2"[..].into(), read: true, write: true };
    let mut commands =
        Vec::from([RoleCommand::Add, RoleCommand::Grant(permission)].map(|command| AuthCommand::Role("app".into(), command)));
    for name in ["app", ROOT] {
        commands.extend(
            [UserCommand::Add(Default::default()), UserCommand::Grant(name.into())].map(|one| AuthCommand::User(name.into(), one)),
        );
    }
    commands.into_iter().chain([AuthCommand::Enable]).for_each(|command| _ = fixture.run(Command::Auth(command)).unwrap());
    let mut run_as = |user: &str, command: Command| {
        let login = Login { user: user.into(), generation: None };
        Response::decode(&fixture.store.execute(&fixture.context, &Invocation { login: Some(login), command }.encode())).map(drop)
    };
    // Costly commands would be refused long before the last.
    (0..3000).for_each(|_| assert_eq!(run_as("app", Command::Renew { id: 1, sent: 0 }), Ok(())));
    run_as(ROOT, Put { lease: Some(1), ..Put::new("2", "") }.into()).unwrap();
    assert_eq!(run_as("app", Command::Renew { id: 1, sent: 0 }), Err(Denial::User.into()));
}

#[test]
#[ignore = "fills the store to its limits"]
fn the_limits_on_leases_and_transactions_can_be_reached() {
    let mut fixture = Fixture::new();
    grant(&mut fixture, 1, 10);
    fill(&mut fixture, 1, 100_000);
    assert_eq!(fixture.run(Put { lease: Some(1), ..Put::new("more", "") }).unwrap_err().refusal(), Some(Refusal::LeaseKeys));
    (2..=250_000).for_each(|id| grant(&mut fixture, id, 100));
    assert_eq!(fixture.run(Command::Grant { id: 0, ttl: 9, sent: 0 }).unwrap_err().refusal(), Some(Refusal::Leases));
    assert_eq!(fixture.run(Command::Revoke { id: 1 }).unwrap().revision, 22);
    repay_debts(&mut fixture);
    let is_absent = Condition { keys: KeyRange::key("absent"), relation: Relation::Equal, operand: Operand::Version(0) };
    let largest = Command::Transaction(vec![Transaction { conditions: vec![is_absent; 32_768], ..Transaction::default() }]);
    assert!(largest.encode().len() < 2_000_000);
    assert_eq!(fixture.actions(largest), [ActionResult::Transaction { succeeded: true, actions: 0 }]);
}

#[test]
#[ignore = "fills the store to its limits"]
fn the_limit_on_a_large_deletion_can_be_reached() {
    let mut fixture = Fixture::new();
    fill(&mut fixture, 0, 1_400_000);
    let all = Command::Action(delete(KeyRange::prefix("0/")));
    assert_eq!(fixture.run(all).unwrap_err().refusal(), Some(Refusal::Work));
    (0..13).for_each(|_| repay_debts(&mut fixture));
    let most = KeyRange { start: b"0/"[..].into(), end: RangeEnd::before(format!("0/{:058}", 1_300_000)) };
    let deleted = fixture.actions(Command::Action(delete(most)));
    assert_eq!(deleted, [ActionResult::Delete { revision: 282, deleted: 1_300_000, previous: Vec::new() }]);
}
