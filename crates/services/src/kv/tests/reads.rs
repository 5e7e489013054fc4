//! Tests of unordered reads (R21).

use crate::kv::{
    Action, Command, DeferrableRead, KeyRange, KeyValueStore, KvResult, Operation, Put, Range, RangeEnd, Response, StepResult,
    Transaction,
};
use pbft_crypto::SecretKey;
use pbft_message::{Blobs, ClientId, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Context, Quota, Reads, Service};

const LIMIT: usize = 1 << 20;

fn client() -> ClientId {
    ClientId(SecretKey::from_seed(&[1; 32]).public())
}

fn execute(store: &mut KeyValueStore, operation: &[u8]) -> Vec<u8> {
    store.execute(&Context { client: client(), time: 0, sequence: SequenceNumber(1), max_result_bytes: LIMIT }, operation)
}

fn store() -> KeyValueStore {
    let mut store = KeyValueStore::new(&ServiceParameters { buckets: 4, ..ServiceParameters::default() });
    store.set_version(2);
    store.set_quota(1 << 30);
    ["a1", "a2"].iter().for_each(|key| drop(execute(&mut store, &Operation::put(key, [7; 500]).encode())));
    store
}

fn range() -> Range {
    Range::new(KeyRange::prefix("a"))
}

#[test]
fn r21_a_read_equals_the_ordered_result_and_ignores_writes_to_other_keys() {
    let transaction = Transaction { success: vec![Action::Range(range())], ..Transaction::default() };
    let commands = [range().into(), Range { revision: 2, ..range() }.into(), Command::Transaction(vec![transaction])];
    let operations: Vec<_> = commands.iter().map(Command::encode).chain([Operation::get("a1").encode()]).collect();
    let mut store = store();
    let before = store.read(client(), &Blobs::new(&operations), LIMIT);
    execute(&mut store, &Operation::put("b", "1").encode());
    let after = store.read(client(), &Blobs::new(&operations), LIMIT);
    assert_eq!((before.revision, after.revision, after.results.len(), &before.results), (3, 4, 4, &after.results));
    for (command, result) in commands.iter().zip(&after.results) {
        assert_eq!(
            Response::decode(result).map(|read| read.at_revision(4)),
            Response::decode(&execute(&mut store, &command.encode()))
        );
    }
    let get = KvResult::decode(after.results.last().unwrap());
    assert!(matches!(get, Ok(KvResult::Step(StepResult::Get { revision: 0, entry: Some(entry) })) if entry.mod_revision == 2));
}

#[test]
fn r21_a_read_stops_at_the_first_operation_that_must_be_ordered() {
    let (store, get) = (store(), Operation::get("a1").encode());
    let answered = |second: Vec<u8>, limit| store.read(client(), &Blobs::new(&[&get, &second, &get]), limit).results.len();
    assert_eq!(answered(get.clone(), LIMIT), 3);
    let future = Range { revision: 9, ..range() };
    for declined in [Put::new("a", "b").into(), Command::Status, Command::Leases, future.into()] {
        assert_eq!(answered(declined.encode(), LIMIT), 1, "{declined:?}");
    }
    assert_eq!([Operation::delete("a1").encode(), b"garbage".to_vec()].map(|second| answered(second, LIMIT)), [1, 1]);
    assert_eq!(answered(get.clone(), 1000), 1, "beyond the limit on results");
    assert_eq!(answered(Command::from(range()).encode(), 1500), 1, "a page that the first result would shorten");
}

#[test]
fn r21_a_page_that_the_limit_on_results_would_shorten_is_ordered() {
    for page in [Command::from(range()).encode(), Operation::range("a", RangeEnd::Prefix, 10).encode()] {
        assert_eq!([1000, 2000].map(|limit| store().read(client(), &Blobs::new(&[&page]), limit).results.len()), [0, 1]);
    }
}

#[test]
fn r21_a_large_result_is_deferred_and_spoils_no_later_read() {
    let mut store = store();
    execute(&mut store, &Operation::put("large", vec![7; 100_000]).encode());
    let deferrals = |keys: &[&str], max_bytes, limit| {
        let get = |key| Command::from(Range::new(KeyRange::key(key))).encode();
        let reads: Vec<_> = keys.iter().map(|key| DeferrableRead { max_bytes, invocation: &get(*key) }.encode()).collect();
        store.read(client(), &Blobs::new(&reads), limit).results.iter().map(Vec::is_empty).collect::<Vec<_>>()
    };
    assert_eq!(deferrals(&["large", "a1", "large"], DeferrableRead::SMALL_BYTES, LIMIT), [true, false, true]);
    assert_eq!(deferrals(&["large", "large", "a1"], u32::MAX, 190_000), [false, true, false]);
    assert_eq!(deferrals(&["large", "a1", "a1"], u32::MAX, 101_000), [false, false], "the last one can be asked again");
}
