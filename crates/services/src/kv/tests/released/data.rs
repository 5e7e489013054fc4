//! Random reads and writes, which every store with commands accepts.

use crate::kv::*;
use pbft_crypto::seeded::Rng;

pub fn key(rng: &mut Rng) -> Vec<u8> {
    (0..rng.pick(&[1, 2, 2, 3, 3, 3])).map(|_| rng.pick(&[0, b'a', b'b', b'c', b'd', 254, 255])).collect()
}

pub fn keys(rng: &mut Rng) -> KeyRange {
    let before = RangeEnd::before(key(rng));
    let end = [RangeEnd::Start, RangeEnd::Start, RangeEnd::Prefix, before, RangeEnd::Last][rng.pick(&[0, 1, 2, 2, 3, 4])].clone();
    KeyRange { start: key(rng).into(), end }
}

pub fn value(rng: &mut Rng) -> Vec<u8> {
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

pub fn operation(rng: &mut Rng, revision: u64, time: u64) -> Vec<u8> {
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
