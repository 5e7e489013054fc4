//! The demo's workload: a deterministic mix of reads, writes and transactions.

use pbft_crypto::Digest;
use pbft_services::kv::{Action, Command, Condition, KeyRange, Operand, Put, Range, Relation, Transaction};

/// Request `number` of a client, with one or three commands. Equal arguments give equal requests.
///
/// Half of the keys are private to the client. The other half are shared, so that clients conflict with each other.
pub fn request(client: u64, number: u64) -> Vec<Command> {
    let count = if number.is_multiple_of(10) { 3 } else { 1 };
    (0..count).map(|part| command(client, number, part)).collect()
}

fn put(key: &str, value: &str) -> Action {
    Action::Put(Put::new(key, value))
}

pub fn get(key: &str) -> Action {
    Action::Range(Range::new(KeyRange::key(key)))
}

fn delete(key: &str) -> Action {
    Action::Delete { keys: KeyRange::key(key), previous: false }
}

fn command(client: u64, number: u64, part: u64) -> Command {
    let seed = Digest::of("pbft demo", &[&client.to_le_bytes(), &number.to_le_bytes(), &part.to_le_bytes()]);
    let [kind, first, second, value, ..] = *seed.as_bytes();
    let (one, other) = (key(client, first), key(client, second));
    let value = format!("value {}", value % 4);
    match kind % 16 {
        0..=5 => Command::Action(put(&one, &value)),
        6..=8 => Command::Action(get(&one)),
        9 | 10 => Command::Action(delete(&one)),
        11 => compare_and_swap(&one, Operand::Version(0), &value),
        12 => compare_and_swap(&one, Operand::Value(b"value 1".to_vec().into()), &value),
        13 => Range { limit: 10, ..Range::new(KeyRange::prefix(prefix(client, first))) }.into(),
        _ => transaction(&one, &other, &value),
    }
}

/// Writes `key` if it is as expected, and reads it otherwise.
fn compare_and_swap(key: &str, expected: Operand, value: &str) -> Command {
    let conditions = vec![Condition { keys: KeyRange::key(key), relation: Relation::Equal, operand: expected }];
    Command::Transaction(vec![Transaction { conditions, success: vec![put(key, value)], failure: vec![get(key)] }])
}

/// If `one` exists, overwrites it and reads `other`. Otherwise creates it and deletes `other`.
fn transaction(one: &str, other: &str, value: &str) -> Command {
    let conditions = vec![Condition { keys: KeyRange::key(one), relation: Relation::Greater, operand: Operand::Version(0) }];
    let success = vec![put(one, value), get(other)];
    let failure = match one == other {
        true => vec![put(one, value)],
        false => vec![put(one, value), delete(other)],
    };
    Command::Transaction(vec![Transaction { conditions, success, failure }])
}

fn prefix(client: u64, random: u8) -> String {
    if random.is_multiple_of(2) { "shared/".to_owned() } else { format!("client-{client}/") }
}

fn key(client: u64, random: u8) -> String {
    format!("{}{:02}", prefix(client, random), random % 32)
}
