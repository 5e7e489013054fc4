//! Tests of ranges, puts, deletions and transactions in version 2.

use super::version_2::{Fixture, delete, parameters, text, transaction};
use super::{context, run};
use crate::kv::*;
use pbft_crypto::SecretKey;
use pbft_message::ClientId;
use pbft_protocol::service::{Context, Reads, Service};

fn filled() -> Fixture {
    let mut fixture = Fixture::new();
    for (key, value) in [("c", "1"), ("a", "3"), ("b", "2"), ("c", "0"), ("z", "9")] {
        fixture.put(key, value);
    }
    fixture
}

fn summary(result: &RangeResult) -> (String, u64, bool, bool) {
    (result.entries.iter().map(|entry| text(&entry.key)).collect(), result.count, result.more, result.is_partial)
}

fn a_to_c() -> Range {
    Range::new(KeyRange { start: b"a".as_slice().into(), end: RangeEnd::before("d") })
}

#[test]
fn a_range_counts_all_keys_whatever_it_returns() {
    let by = |field, descending| Some(Sort { field, descending });
    for (range, keys, count, more) in [
        (a_to_c(), "abc", 3, false),
        (Range { limit: 2, ..a_to_c() }, "ab", 3, true),
        (Range { limit: 3, ..a_to_c() }, "abc", 3, false),
        (Range { limit: 1, count_only: true, ..a_to_c() }, "", 3, false),
        (Range { offset: 1, ..a_to_c() }, "bc", 0, false),
        (Range { revision: 3, ..a_to_c() }, "ac", 2, false),
        (Range { mod_revisions: (4, 5), ..a_to_c() }, "bc", 3, false),
        (Range { create_revisions: (0, 3), limit: 1, ..a_to_c() }, "a", 3, true),
        (Range { sort: by(SortField::Key, true), limit: 2, ..a_to_c() }, "cb", 3, true),
        (Range { sort: by(SortField::Value, false), ..a_to_c() }, "cba", 3, false),
        (Range { sort: by(SortField::CreateRevision, false), ..a_to_c() }, "cab", 3, false),
        (Range { sort: by(SortField::ModRevision, true), ..a_to_c() }, "cba", 3, false),
        (Range { sort: by(SortField::Version, true), ..a_to_c() }, "cab", 3, false),
    ] {
        assert_eq!(summary(&filled().range(range.clone())), (keys.to_owned(), count, more, false), "{range:?}");
    }
    assert!(filled().range(Range { keys_only: true, ..a_to_c() }).entries.iter().all(|entry| entry.value.is_empty()));
}

#[test]
fn the_result_limit_ends_a_page_but_refuses_a_transaction() {
    let mut fixture = filled();
    fixture.context.max_result_bytes = 220;
    assert_eq!(summary(&fixture.range(a_to_c())), ("ab".to_owned(), 3, true, true));
    let write_and_read = transaction(vec![Action::Put(Put::new("new", "")), Action::Range(a_to_c())]);
    assert_eq!(fixture.run(write_and_read), Err(StoreError::ResultTooLarge));
    let all = Action::Delete { keys: KeyRange::prefix(""), previous: true };
    assert_eq!(fixture.run(Command::Action(all)), Err(StoreError::ResultTooLarge));
    for limit in 0..160 {
        fixture.context.max_result_bytes = limit;
        assert_eq!(fixture.run(a_to_c()), Err(StoreError::ResultTooLarge));
    }
    assert_eq!(fixture.store.revision(), 6);
}

#[test]
fn nested_conditions_see_the_state_before_the_transaction_and_actions_see_earlier_ones() {
    let is_absent = Condition { keys: KeyRange::key("new"), relation: Relation::Equal, operand: Operand::Version(0) };
    let keys = Action::Range(Range { keys_only: true, ..Range::new(KeyRange::prefix("")) });
    let outer = vec![Action::Put(Put::new("new", "")), Action::Nested(1), keys];
    let inner = Transaction { conditions: vec![is_absent], success: vec![delete(a_to_c().keys)], failure: vec![] };
    let results = filled().actions(Command::Transaction(vec![Transaction { success: outer, ..Transaction::default() }, inner]));
    let [start @ .., ActionResult::Range(last)] = &results[..] else { panic!("{results:?}") };
    let expected = [
        ActionResult::Transaction { succeeded: true, actions: 3 },
        ActionResult::Put { revision: 7, previous: None },
        ActionResult::Transaction { succeeded: true, actions: 1 },
        ActionResult::Delete { revision: 7, deleted: 3, previous: vec![] },
    ];
    assert_eq!((start, summary(last), last.revision), (&expected[..], ("newz".to_owned(), 2, false, false), 7));
}

#[test]
fn a_condition_on_a_range_must_hold_for_every_key() {
    let value = || Operand::Value(b"2".as_slice().into());
    for (keys, relation, operand, succeeded) in [
        (a_to_c().keys, Relation::Greater, Operand::ModRevision(2), true),
        (a_to_c().keys, Relation::Greater, Operand::ModRevision(3), false),
        (a_to_c().keys, Relation::Equal, Operand::Lease(0), true),
        (KeyRange::key("b"), Relation::Equal, value(), true),
        (KeyRange::prefix("none"), Relation::NotEqual, value(), false),
        (KeyRange::prefix("none"), Relation::Greater, Operand::CreateRevision(-1), true),
    ] {
        let conditions = vec![Condition { keys, relation, operand }];
        let results = filled().actions(Command::Transaction(vec![Transaction { conditions, ..Transaction::default() }]));
        assert_eq!(results, [ActionResult::Transaction { succeeded, actions: 0 }]);
    }
}

#[test]
fn a_refused_command_changes_nothing() {
    let put = |key: &str| Action::Put(Put::new(key, ""));
    let nesting = |success| Transaction { success, ..Transaction::default() };
    let too_large = |limit: &str, maximum| StoreError::TooLarge { limit: limit.to_owned(), maximum };
    for (command, error) in [
        (transaction(vec![put("x"), put("x")]), StoreError::DuplicateKey),
        (transaction(vec![put("x"), delete(KeyRange::prefix(""))]), StoreError::DuplicateKey),
        (transaction(vec![delete(KeyRange::key("a")), put("a")]), StoreError::DuplicateKey),
        (transaction(vec![put("x"), put("")]), StoreError::EmptyKey),
        (Put { value: None, ..Put::new("x", "") }.into(), StoreError::KeyNotFound),
        (Put { lease: Some(9), ..Put::new("x", "") }.into(), StoreError::LeaseNotFound),
        (transaction(vec![put("x"), Action::Range(Range { revision: 7, ..a_to_c() })]), StoreError::FutureRevision { current: 6 }),
        (Command::Transaction(vec![]), StoreError::Malformed),
        (Command::Action(Action::Nested(0)), StoreError::Malformed),
        (transaction(vec![Action::Nested(0)]), StoreError::Malformed),
        (Command::Transaction(vec![nesting(vec![Action::Nested(1), Action::Nested(1)]), nesting(vec![])]), StoreError::Malformed),
        (Put::new([0; 4097], "").into(), too_large("the key's length in bytes", 4096)),
        (Put::new("x", vec![0; (3 << 19) + 1]).into(), too_large("the value's length in bytes", 3 << 19)),
    ] {
        let mut fixture = filled();
        assert_eq!(fixture.run(command), Err(error));
        assert_eq!((fixture.store.revision(), fixture.at(0)), (6, filled().at(0)));
    }
}

#[test]
fn deep_nesting_needs_no_stack() {
    let level = |next| Transaction { success: vec![Action::Nested(next)], ..Transaction::default() };
    let all = (1..30_000).map(level).chain([Transaction::default()]).collect();
    assert_eq!(Fixture::new().actions(Command::Transaction(all)).len(), 30_000);
}

#[test]
fn r19_in_version_2_a_clients_large_commands_share_a_budget_of_work_per_batch() {
    let mut fixture = Fixture::of_version(2);
    fixture.put("large", &"x".repeat(1 << 20));
    let by_value = Range { sort: Some(Sort { field: SortField::Value, descending: false }), keys_only: true, ..a_to_c() };
    let sorts = |count| transaction(vec![Action::Range(Range { keys: KeyRange::prefix(""), ..by_value.clone() }); count]);
    assert!(matches!(fixture.run(sorts(2000)), Err(StoreError::TooLarge { maximum: 64_000_000, .. })));
    let mut in_same_batch = |command: Command| Response::decode(&fixture.store.execute(&fixture.context, &command.encode())).err();
    assert_eq!([in_same_batch(sorts(1)), in_same_batch(Put::new("a", "").into())], [Some(StoreError::Busy), None]);
    let outcomes = [2, 1, 3, 4].map(|seed| {
        let context = Context { client: ClientId(SecretKey::from_seed(&[seed; 32]).public()), ..fixture.context };
        Response::decode(&fixture.store.execute(&context, &sorts(1000).encode())).is_ok()
    });
    assert_eq!(outcomes, [true, false, false, false], "neither another client's turn nor more clients renew the budget");
    assert!(fixture.run(sorts(1000)).is_ok());
}

#[test]
fn the_switch_keeps_entries_and_revisions_and_starts_the_history() {
    let mut store = KeyValueStore::new(&parameters());
    run(&mut store, &Operation::put("a", "1"));
    run(&mut store, &Operation::put("a", "2"));
    let mut fixture = Fixture { store, context: context(4 << 20) };
    let status = Command::Status.encode();
    assert_eq!((fixture.run(Command::Status), fixture.store.is_read(&status)), (Err(StoreError::Unsupported), false));
    let before = run(&mut fixture.store, &Operation::get("a"));
    fixture.store.set_version(2);
    assert_eq!((run(&mut fixture.store, &Operation::get("a")), fixture.store.is_read(&status)), (before, true));
    run(&mut fixture.store, &Operation::put("a", "3"));
    fixture.store.set_version(2);
    assert_eq!([fixture.at(3), fixture.at(4)], [["a=2"], ["a=3"]]);
    assert_eq!(fixture.run(Range { revision: 2, ..a_to_c() }), Err(StoreError::Compacted { oldest: 3 }));
    assert_eq!((fixture.revisions(3), fixture.revisions(4).unwrap().len()), (Err(4), 1));
}
