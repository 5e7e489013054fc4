//! Store version 2 still gives the results and states of release 0.1.1, also where it refuses commands for their work.

use super::chunks;
use crate::kv::*;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{ClientId, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Context, Service};
use pbft_random::Rng;
use std::collections::BTreeSet;

/// The digest that this test computes when it is run in release 0.1.1.
const RELEASED: &str = "eb03573268f811d3a0c780d4e74afc0805a6b6227efa343561116a0293c9684f";

fn key(rng: &mut Rng) -> Vec<u8> {
    (0..rng.pick(&[1, 2, 2, 3, 3, 3])).map(|_| rng.pick(&[0, b'a', b'b', b'c', b'd', 254, 255])).collect()
}

fn keys(rng: &mut Rng) -> KeyRange {
    let before = RangeEnd::before(key(rng));
    let end = [RangeEnd::Start, RangeEnd::Start, RangeEnd::Prefix, before, RangeEnd::Last][rng.pick(&[0, 1, 2, 2, 3, 4])].clone();
    KeyRange { start: key(rng).into(), end }
}

fn value(rng: &mut Rng) -> Vec<u8> {
    vec![rng.pick(&[1, 2, 3]); rng.pick(&[0, 5, 5, 5, 300, 20_000, 90_000])]
}

fn action(rng: &mut Rng, revision: u64) -> Action {
    if rng.percent(50) {
        let (value, lease) =
            (rng.percent(85).then(|| value(rng).into()), rng.pick(&[Some(0), Some(0), Some(0), Some(1), Some(2), None]));
        return Action::Put(Put { key: key(rng).into(), value, lease, previous: rng.percent(30) });
    }
    if rng.percent(6) {
        return Action::Delete { keys: keys(rng), previous: rng.percent(50) };
    }
    let field =
        rng.pick(&[SortField::Key, SortField::Version, SortField::CreateRevision, SortField::ModRevision, SortField::Value]);
    Action::Range(Range {
        revision: rng.pick(&[0, 0, revision, revision.saturating_sub(20)]),
        limit: rng.pick(&[0, 0, 3]),
        offset: rng.pick(&[0, 0, 2]),
        sort: rng.percent(40).then(|| Sort { field, descending: rng.percent(50) }),
        keys_only: rng.percent(50),
        count_only: rng.percent(10),
        mod_revisions: (rng.pick(&[0, revision / 2]), u64::MAX),
        ..Range::new(keys(rng))
    })
}

fn transaction(rng: &mut Rng, revision: u64) -> Command {
    let condition = |rng: &mut Rng| {
        let operand = if rng.percent(50) { Operand::Value(value(rng).into()) } else { Operand::Version(1) };
        Condition { keys: keys(rng), relation: rng.pick(&[Relation::Equal, Relation::NotEqual]), operand }
    };
    let conditions = (0..rng.pick(&[0, 1, 3])).map(|_| condition(rng)).collect();
    let [success, failure] = [(); 2].map(|()| (0..rng.pick(&[1, 2, 5])).map(|_| action(rng, revision)).collect());
    Command::Transaction(vec![Transaction { conditions, success, failure }])
}

/// A read that costs 32,833 units for each sort, and almost no time.
fn sorts(count: usize) -> Command {
    let sort = Some(Sort { field: SortField::Value, descending: false });
    let range = Range { sort, offset: 1, ..Range::new(KeyRange::prefix("large")) };
    Command::Transaction(vec![Transaction { success: vec![Action::Range(range); count], ..Transaction::default() }])
}

fn operation(rng: &mut Rng, revision: u64, time: u64) -> Vec<u8> {
    let id = rng.pick(&[1, 2]);
    let command = match rng.below(100) {
        0..45 => Command::Action(action(rng, revision)),
        45..75 => transaction(rng, revision),
        75..78 => Command::Grant { id, ttl: 20, sent: time },
        78..80 => Command::TimeToLive { id, keys: true },
        80 => Command::Revoke { id },
        81 => Command::Compact { revision: revision.saturating_sub(rng.pick(&[0, 3, 200])) },
        82 => Command::Leases,
        83 => Command::Status,
        84..92 => return Operation::put(key(rng), value(rng)).encode(),
        _ => {
            let KeyRange { start, end } = keys(rng);
            let success = vec![Step::Delete { key: key(rng).into() }, Step::Put { key: key(rng).into(), value: value(rng).into() }];
            let success =
                success.into_iter().chain([Step::Range { start, end, limit: 5 }, Step::Get { key: key(rng).into() }]).collect();
            return Operation::Transaction { compare: Vec::new(), success, failure: Vec::new() }.encode();
        }
    };
    command.encode()
}

#[test]
fn version_2_gives_the_results_and_states_of_its_release() {
    let mut rng = Rng::new(1);
    let mut store = KeyValueStore::new(&ServiceParameters { buckets: 8, ..ServiceParameters::default() });
    store.set_version(2);
    store.set_quota(6 << 20);
    let clients = [1, 2, 3].map(|seed| ClientId(SecretKey::from_seed(&[seed; 32]).public()));
    let (mut digest, mut errors) = (Digest::ZERO, BTreeSet::new());
    for batch in 1..=150 {
        let time = batch * 1_000_000;
        // Most batches start by using up nearly all of the budget, so that any difference in the work changes a result.
        let spent = [(0, 1949), (1, rng.pick(&[0, 1940, 1948, 1949]))].map(|(client, count)| (client, sorts(count).encode()));
        let mut operations = Vec::new();
        if matches!(store.apply(&Operation::get("large"), 100), KvResult::Step(_)) {
            operations.push((2, Command::from(Put::new("large", vec![0; 1 << 20])).encode()));
        }
        operations.extend(spent.into_iter().filter(|_| batch % 4 != 0));
        operations.extend((0..30).map(|_| (rng.pick(&[0, 1, 2]), operation(&mut rng, store.revision(), time))));
        for (client, operation) in operations {
            let max_result_bytes = rng.pick(&[4 << 20, 4 << 20, 4 << 20, 150_000]);
            let context = Context { client: clients[client], time, sequence: SequenceNumber(batch), max_result_bytes };
            let result = store.execute(&context, &operation);
            errors.extend(Response::decode(&result).err().map(|error| error.name()));
            digest = Digest::of("results", &[digest.as_bytes(), &result]);
        }
        store.advance_clock(time, time);
        if batch % 15 == 0 {
            let events = store.query(&Query::Events(Cursor { revision: store.revision() - 5, index: 0 }).encode());
            digest = Digest::of("state", &[digest.as_bytes(), &chunks(&*store.snapshot()).concat(), &events.unwrap()]);
        }
    }
    assert!(["Busy", "Compacted", "DuplicateKey", "NoSuchKey", "TooLarge"].iter().all(|name| errors.contains(name)), "{errors:?}");
    assert_eq!(digest.to_string(), RELEASED);
}
