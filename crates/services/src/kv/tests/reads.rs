//! Tests of unordered reads (R21).

use super::version_2::{Fixture, SECOND};
use crate::kv::{
    Action, AuthCommand, AuthError, Command, DeferrableRead, KeyRange, KeyValueStore, KvResult, LeaseInfo, Operation, Put, Range,
    RangeEnd, Response, ResponseBody, StepResult, StoreError, TimedRead, Transaction, UserCommand,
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
    for declined in [Put::new("a", "b").into(), Command::TimeToLive { id: 1, keys: false }, future.into()] {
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

impl Fixture {
    /// Reads one operation without ordering, or returns `None` if it is declined.
    pub fn read_unordered(&self, operation: &[u8]) -> Option<Result<Response, StoreError>> {
        let mut readout = self.store.read(self.context.client, &Blobs::new(&[operation]), LIMIT);
        let result = readout.results.pop()?;
        Some(Response::decode(&result).map(|response| response.at_revision(readout.revision)))
    }
}

#[test]
fn r21_a_report_equals_the_ordered_one_after_changes_that_leave_the_revision_alone() {
    let mut fixture = Fixture::new();
    fixture.put("a", "1");
    let user = |command| AuthCommand::User("ann".to_owned(), command);
    let mut reports = vec![Command::Status, Command::Zones, Command::Leases, Command::LeasesByExpiry];
    reports.extend([Command::Policy, Command::AppendOnly, Command::SealedRanges, Command::Rights]);
    reports.extend([AuthCommand::Status, AuthCommand::Users, AuthCommand::Roles, user(UserCommand::Get)].map(Command::Auth));
    let changes = [
        Command::Grant { id: 7, ttl: 60, sent: 0 },
        Command::Auth(user(UserCommand::Add(b"hash"[..].into()))),
        Command::Compact { revision: 2 },
        Command::Revoke { id: 7 },
    ];
    for change in changes {
        assert_eq!(fixture.read_unordered(&change.encode()), None, "{change:?}");
        assert_eq!(fixture.run(change).unwrap().revision, 2);
        for report in &reports {
            let unordered = fixture.read_unordered(&report.encode());
            assert_eq!(unordered, Some(fixture.run(report.clone())), "{report:?}");
        }
    }
    let unknown = Command::Auth(AuthCommand::User("bob".to_owned(), UserCommand::Get));
    assert_eq!(fixture.read_unordered(&unknown.encode()), Some(Err(StoreError::Auth(AuthError::UserNotFound))));
}

#[test]
fn r21_a_time_to_live_counts_down_in_an_idle_store_by_the_time_that_the_read_names() {
    let mut fixture = Fixture::new();
    fixture.run(Command::Grant { id: 7, ttl: 60, sent: 10 * SECOND }).unwrap();
    let read = |command: Command, seconds: u64| {
        let operation = TimedRead { time: seconds * SECOND, invocation: &command.encode() }.encode();
        fixture.read_unordered(&operation).map(|result| result.map(|response| response.body))
    };
    for (seconds, ttl) in [(0, 60), (10, 60), (35, 35), (99, 0)] {
        let lease = LeaseInfo { id: 7, granted_ttl: 60, ttl, keys: Vec::new() };
        assert_eq!(read(Command::TimeToLive { id: 7, keys: true }, seconds), Some(Ok(ResponseBody::Lease(lease))));
    }
    assert_eq!(read(Command::TimeToLive { id: 8, keys: false }, 10), Some(Err(StoreError::LeaseNotFound)));
    assert_eq!(read(Command::Revoke { id: 7 }, 10), None);
}
