//! Fuzzes the store's commands, at the version of the genesis. A refused or read-only command changes no key, lease or event,
//! every changed chunk is reported, and a store restored from a snapshot answers as the original does.

use crate::cluster::cluster;
use crate::input::Input;
use pbft_message::{Blob, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Clock, ClockReading, Context, Quota, Service};
use pbft_services::kv::{
    Action, Command, Condition, KeyRange, KeyValueStore, Operand, Put, Range, RangeEnd, Relation, Response, Sort, SortField,
    StoreError, Transaction,
};

const SECOND: u64 = 1_000_000;
const KEYS: [&str; 8] = ["a", "a/1", "a/2", "b", "b/1", "c", "d", ""];

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let limits = input.byte();
    let quota = if limits & 1 == 0 { cluster().genesis.service_settings().quota_bytes } else { 1 << 10 };
    let max_result_bytes = if limits & 2 == 0 { 1 << 20 } else { 256 };
    let (mut store, mut twin) = (empty_store(quota), empty_store(quota));
    let (mut sequence, mut time, mut before) = (SequenceNumber(0), 1_700_000_000 * SECOND, chunks(&store));
    while !input.is_empty() {
        sequence.0 += 1;
        time += 1;
        let step = input.byte();
        let client = cluster().genesis.clients[usize::from(step / 16) % 3].signing_key;
        let context = Context { client, time, sequence, max_result_bytes };
        let revision = store.revision();
        for store in [&mut store, &mut twin] {
            store.observe_clock(ClockReading::Proposal { sequence, clock: time, agreed: time });
        }
        let mut execute = |request: &[u8]| {
            let result = store.execute(&context, request);
            assert_eq!(twin.execute(&context, request), result, "the restored store answers differently");
            check_result(request, &result, &context, (revision, store.revision()))
        };
        let is_inert = match step % 16 {
            0 => {
                let length = usize::from(input.u16());
                execute(input.take(length))
            }
            1 => {
                time += u64::from(input.byte() % 8) * SECOND;
                store.advance_clock(time, time);
                twin.advance_clock(time, time);
                false
            }
            2 => {
                twin = empty_store(quota);
                twin.restore(chunks(&store)).expect("a snapshot restores");
                true
            }
            _ => {
                let command = command(&mut input, time);
                assert_eq!(Command::decode(&command.encode()).as_ref(), Some(&command));
                execute(&command.encode())
            }
        };
        let (after, reported) = (chunks(&store), store.changed_chunks());
        for (index, _) in (0..).zip(before.iter().zip(&after)).filter(|(_, (old, new))| old != new) {
            assert!(reported.contains(&index), "chunk {index} changed, but was not reported");
            // Chunk 0 holds the clock and each client's work, which every command may change.
            assert!(index == 0 || !is_inert, "a refused or read-only command changed chunk {index}");
        }
        before = after;
    }
    assert!(chunks(&twin) == before, "the restored store ends in another state");
}

/// Checks a result and the revisions around it. Returns whether the request was a command that must have had no effect.
fn check_result(request: &[u8], result: &[u8], context: &Context, (before, after): (u64, u64)) -> bool {
    assert!(result.len() <= context.max_result_bytes, "the result has {} bytes", result.len());
    let Some(command) = Command::decode(request) else { return false };
    let response = Response::decode(result);
    assert_ne!(response, Err(StoreError::Unsupported), "the result of {command:?} does not decode");
    assert!(response.as_ref().ok().is_none_or(|response| response.revision == after), "{response:?} at revision {after}");
    let is_inert = response.is_err() || command.is_read();
    assert!(after == before || (after == before + 1 && !is_inert), "{command:?} went from revision {before} to {after}");
    is_inert
}

fn empty_store(quota: u64) -> KeyValueStore {
    let genesis = &cluster().genesis;
    // Every step compares all chunks, which the default number of buckets would make slow.
    let mut store = KeyValueStore::new(&ServiceParameters { buckets: 4, ..genesis.service.clone() });
    store.set_version(genesis.service_settings().version);
    store.set_quota(quota);
    store
}

fn chunks(store: &KeyValueStore) -> Vec<Vec<u8>> {
    let snapshot = store.snapshot();
    (0..snapshot.chunk_count()).map(|index| snapshot.chunk(index)).collect()
}

fn command(input: &mut Input<'_>, time: u64) -> Command {
    match input.byte() % 16 {
        0 => Command::Compact { revision: number(input) },
        1 | 2 => Command::Grant { id: lease(input), ttl: number(input), sent: clock(input, time) },
        3 => Command::Renew { id: lease(input), sent: clock(input, time) },
        4 => Command::Revoke { id: lease(input) },
        5 => Command::TimeToLive { id: lease(input), keys: flag(input) },
        6 if flag(input) => Command::Leases,
        6 => Command::Status,
        7..=9 => Command::Transaction((0..=input.below(5) / 3).map(|_| transaction(input)).collect()),
        _ => Command::Action(action(input)),
    }
}

fn transaction(input: &mut Input<'_>) -> Transaction {
    Transaction {
        conditions: (0..input.below(3)).map(|_| condition(input)).collect(),
        success: (0..input.below(4)).map(|_| action(input)).collect(),
        failure: (0..input.below(3)).map(|_| action(input)).collect(),
    }
}

fn condition(input: &mut Input<'_>) -> Condition {
    let operand = match input.below(5) {
        4 => Operand::Value(value(input)),
        field => [Operand::Version, Operand::CreateRevision, Operand::ModRevision, Operand::Lease][field](number(input) as i64),
    };
    let relation = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater][input.below(4)];
    Condition { keys: keys(input), relation, operand }
}

fn action(input: &mut Input<'_>) -> Action {
    match input.byte() % 10 {
        0 => Action::Nested(input.below(3) as u32),
        1 => Action::Delete { keys: keys(input), previous: flag(input) },
        2 | 3 => Action::Range(range(input)),
        4 => Action::Put(Put { value: None, lease: None, ..Put::new(key(input), "") }),
        5 | 6 => Action::Put(Put { lease: Some(lease(input)), ..Put::new(key(input), &*value(input)) }),
        _ => Action::Put(Put { previous: flag(input), ..Put::new(key(input), &*value(input)) }),
    }
}

fn range(input: &mut Input<'_>) -> Range {
    let fields = [SortField::Key, SortField::Version, SortField::CreateRevision, SortField::ModRevision, SortField::Value];
    let mut range = Range::new(keys(input));
    for _ in 0..input.below(3) {
        match input.byte() % 8 {
            0 => range.revision = number(input),
            1 => range.limit = number(input),
            2 => range.offset = number(input),
            3 => range.sort = Some(Sort { field: fields[input.below(5)], descending: flag(input) }),
            4 => range.keys_only = true,
            5 => range.count_only = true,
            6 => range.mod_revisions = (number(input), number(input)),
            _ => range.create_revisions = (number(input), number(input)),
        }
    }
    range
}

fn keys(input: &mut Input<'_>) -> KeyRange {
    match input.below(3) {
        0 => KeyRange::key(key(input)),
        1 => KeyRange::prefix(key(input)),
        _ => KeyRange { start: key(input).as_bytes().into(), end: RangeEnd::before(key(input)) },
    }
}

fn key(input: &mut Input<'_>) -> &'static str {
    KEYS[input.below(KEYS.len())]
}

fn value(input: &mut Input<'_>) -> Blob {
    vec![b'v'; input.byte().into()].into()
}

fn lease(input: &mut Input<'_>) -> u64 {
    input.below(3) as u64
}

/// Usually a number that a short run's revisions reach, sometimes any other.
fn number(input: &mut Input<'_>) -> u64 {
    match input.number() {
        small @ ..240 => small % 8,
        large => large,
    }
}

/// A sender's clock, which is usually right.
fn clock(input: &mut Input<'_>, time: u64) -> u64 {
    if input.below(4) == 0 { time.saturating_add(input.number().saturating_mul(SECOND)) } else { time }
}

fn flag(input: &mut Input<'_>) -> bool {
    input.below(2) == 1
}
