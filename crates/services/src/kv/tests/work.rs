//! Tests of the prices and limits of work from version 3 on (R19).

use super::deletions::set_trust;
use super::version_2::{Fixture, SECOND, delete, transaction};
use crate::kv::*;
use pbft_crypto::SecretKey;
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::{Clock, Context, Quota, Service};

const MIB: usize = 1 << 20;

fn long_key(number: u32) -> Vec<u8> {
    format!("{}{number:05}", "k".repeat(4000)).into_bytes()
}

/// A store whose key `large` has a value of 1 MiB.
pub fn with_large_value() -> Fixture {
    with_large_value_in(NEWEST_STORE_VERSION)
}

pub fn with_large_value_in(version: u32) -> Fixture {
    let mut fixture = Fixture::of_version(version);
    fixture.put("large", &"x".repeat(MIB));
    fixture
}

/// A command that costs a little over 65,600 units for each sort.
pub fn sorts(count: usize) -> Command {
    let sort = Some(Sort { field: SortField::Value, descending: false });
    transaction(vec![Action::Range(Range { sort, keys_only: true, ..Range::new(KeyRange::prefix("l")) }); count])
}

/// Runs a command of one of several clients in the current batch, and returns its error.
pub fn error_of(fixture: &mut Fixture, client: u8, command: &Command) -> Option<StoreError> {
    let context = Context { client: ClientId(SecretKey::from_seed(&[client; 32]).public()), ..fixture.context };
    Response::decode(&fixture.store.execute(&context, &command.encode())).err()
}

fn is_too_much_work<T>(result: &Result<T, StoreError>) -> bool {
    matches!(result, Err(StoreError::TooLarge { maximum: 10_000_000, .. }))
}

#[test]
fn r19_a_debt_outlasts_its_batch_and_a_restore_and_time_repays_it() {
    let mut fixture = with_large_value_in(5);
    assert!(fixture.run(sorts(120)).is_ok());
    let mut fixture = fixture.restored();
    assert_eq!(fixture.run(sorts(1)), Err(StoreError::Busy));
    assert!(fixture.run(Put::new("small", "a cheap command still runs")).is_ok());
    fixture.context.time += 570_000;
    assert_eq!(fixture.run(sorts(1)), Err(StoreError::Busy));
    fixture.context.time += 30_000;
    assert!(fixture.run(sorts(150)).is_ok(), "the refused attempts cost nothing, and the whole limit is available");
}

#[test]
fn r19_batches_repay_a_debt_while_the_time_stands_still() {
    let mut fixture = with_large_value_in(5);
    assert!(fixture.run(sorts(120)).is_ok());
    fixture.context.sequence = SequenceNumber(fixture.context.sequence.0 + 280);
    assert_eq!(fixture.run(sorts(1)), Err(StoreError::Busy));
    fixture.context.sequence = SequenceNumber(fixture.context.sequence.0 + 20);
    assert!(fixture.run(sorts(1)).is_ok());
}

#[test]
#[ignore = "a long scenario"]
fn r19_one_client_cannot_use_up_the_work_of_the_others_but_all_together_have_a_limit() {
    let mut fixture = with_large_value();
    assert_eq!(error_of(&mut fixture, 1, &sorts(30)), None);
    assert!(matches!(error_of(&mut fixture, 1, &sorts(30_000)), Some(StoreError::TooLarge { .. })));
    assert!((0..100).all(|_| error_of(&mut fixture, 1, &sorts(30_000)) == Some(StoreError::Busy)));
    assert_eq!([2, 3].map(|client| error_of(&mut fixture, client, &sorts(150))), [None, Some(StoreError::Busy)]);
    assert_eq!(error_of(&mut fixture, 3, &Put::new("small", "").into()), None);
}

#[test]
fn r19_the_length_of_keys_is_priced() {
    let outcome = |key: fn(u32) -> Vec<u8>| {
        let mut fixture = Fixture::new();
        let puts = (0..200).map(|number| Action::Put(Put::new(key(number), "")));
        let count = Action::Range(Range { count_only: true, ..Range::new(KeyRange::prefix("k")) });
        fixture.actions(transaction(puts.clone().collect()));
        fixture.run(transaction(puts.chain(vec![count; 2000]).collect()))
    };
    assert!(outcome(|number| format!("k{number}").into_bytes()).is_ok());
    assert!(is_too_much_work(&outcome(long_key)));
}

#[test]
fn r19_a_put_pays_for_the_value_that_it_keeps() {
    let mut fixture = with_large_value();
    let keep = Command::from(Put { value: None, ..Put::new("large", "") });
    let accepted = (0..1000).filter(|_| error_of(&mut fixture, 1, &keep).is_none()).count();
    assert_eq!((accepted, fixture.store.revision()), (8, 10));
}

#[test]
fn r19_removing_a_large_value_is_not_a_cheap_command() {
    let removals = [Command::Action(delete(KeyRange::key("large"))).encode(), Command::from(Put::new("large", "")).encode()];
    for removal in removals.into_iter().chain([Operation::delete("large").encode(), Operation::put("large", "").encode()]) {
        let mut fixture = with_large_value();
        assert!(fixture.run(sorts(120)).is_ok());
        fixture.store.execute(&fixture.context, &removal);
        assert_eq!(fixture.store.revision(), 2, "a client in debt has to wait");
        fixture.context.time += SECOND;
        fixture.store.execute(&fixture.context, &removal);
        assert_eq!(fixture.store.revision(), 3);
    }
}

#[test]
fn r19_counting_long_keys_costs_more_than_counting_short_ones() {
    let outcome = |key: fn(u32) -> Vec<u8>| {
        let mut fixture = Fixture::new();
        fixture.actions(transaction((0..200).map(|number| Action::Put(Put::new(key(number), ""))).collect()));
        fixture.run(transaction(vec![Action::Range(Range { count_only: true, ..Range::new(KeyRange::prefix("k")) }); 250]))
    };
    assert!(outcome(|number| format!("k{number}").into_bytes()).is_ok());
    assert!(is_too_much_work(&outcome(long_key)));
}

#[test]
fn r19_the_operations_of_version_1_are_priced_too() {
    let mut fixture = with_large_value();
    let mut run = |operation: Operation| KvResult::decode(&fixture.store.execute(&fixture.context, &operation.encode())).unwrap();
    let is_busy = |result: KvResult| matches!(result, KvResult::Error(error) if error.is_busy());
    assert_eq!((0..100).map(|_| run(Operation::get("large"))).position(is_busy), Some(13));
    assert!(matches!(run(Operation::put("small", "")), KvResult::Step(StepResult::Put { .. })));
}

#[test]
fn r19_a_deletion_beyond_the_limit_is_refused_whole() {
    let mut fixture = Fixture::new();
    set_trust(&mut fixture, false);
    (0..18_000).for_each(|number| drop(fixture.store.apply(&Operation::put(long_key(number), ""), MIB)));
    assert!(is_too_much_work(&fixture.run(Command::Action(delete(KeyRange::prefix("k"))))));
    assert_eq!(fixture.store.revision(), 18_001);
}

#[test]
fn r19_a_lease_takes_no_more_keys_than_one_command_may_delete() {
    fill_lease(false, 1279);
}

#[test]
#[ignore = "a long scenario"]
fn r19_the_lease_of_an_account_that_may_compact_takes_32_mib_of_keys() {
    fill_lease(true, 32 * MIB / long_key(0).len());
}

fn fill_lease(is_trusted: bool, expected_keys: usize) {
    let mut fixture = Fixture::new();
    set_trust(&mut fixture, is_trusted);
    fixture.run(Command::Grant { id: 1, ttl: 100_000, sent: 0 }).unwrap();
    let mut attach = |number| {
        fixture.context.time += 2000;
        fixture.run(Put { lease: Some(1), ..Put::new(long_key(number), "") })
    };
    assert_eq!((0..10_000).position(|number| is_too_much_work(&attach(number))), Some(expected_keys));
    assert!(fixture.run(Command::Revoke { id: 1 }).is_ok());
    fixture.context.time += SECOND;
    assert_eq!(fixture.at(0), [""; 0]);
}

#[test]
fn r19_short_lived_keys_do_not_make_later_scans_costly() {
    let mut fixture = with_large_value();
    for key in (0..2000).map(|number| format!("queue/{number}")) {
        fixture.put(&key, "");
        fixture.actions(Command::Action(delete(KeyRange::key(key))));
    }
    assert!(fixture.run(sorts(120)).is_ok());
    assert_eq!(fixture.range(Range::new(KeyRange::prefix("queue/"))).count, 0, "a client in debt may run only cheap commands");
}

#[test]
fn r25_leases_expire_at_a_limited_rate() {
    let mut fixture = Fixture::new();
    (1..=21_000).for_each(|id| _ = fixture.run(Command::Grant { id, ttl: 2, sent: 0 }));
    let mut left_after_report = |time| {
        fixture.store.advance_clock(2 * SECOND + 1, time);
        fixture.store.usage().unwrap().bytes / 128
    };
    assert_eq!([1, 1, 100_000].map(&mut left_after_report), [166, 166, 0]);
}

#[test]
fn r19_a_page_at_an_earlier_revision_does_not_pay_for_the_history_of_later_keys() {
    let mut fixture = Fixture::new();
    fixture.actions(transaction((1000..3000).map(|number| Action::Put(Put::new(format!("k{number}"), ""))).collect()));
    fixture.put("later", "");
    let page = Range { revision: 2, offset: 1, limit: 1, ..Range::new(KeyRange::prefix("k")) };
    assert_eq!(&*fixture.range(page.clone()).entries[0].key, b"k1001");
    assert_eq!(fixture.run(transaction(vec![Action::Range(page); 1000])).err(), None);
}
