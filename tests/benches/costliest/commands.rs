//! The commands to try, each in any size.

use crate::data::{Data, HOLDER, LONG_TTL, operations_per_request, run_all};
use pbft_client::Client;
use pbft_services::kv::{
    Action, Command, Condition, KeyRange, MAX_TRANSACTION_STEPS, Operand, Operation, Put, Range, RangeEnd, Relation, Response,
    Sort, SortField, Step, Transaction,
};
use std::iter::once;

/// The most conditions and actions that a transaction may have.
const MAX_PARTS: u64 = 1 << 15;
/// A size at which a scan exceeds the limit on work of every store version.
const MAX_SCAN: u64 = 1 << 27;

/// A way to build commands. The size is the number of keys that one command touches.
pub struct Kind {
    pub name: &'static str,
    pub needs_leases: bool,
    build: Build,
}

enum Build {
    /// An operation of up to the given size that can be repeated. A request holds as many copies as fit.
    Repeatable(u64, fn(Data, u64) -> Vec<u8>),
    /// The deletion of a range, whose keys are written first.
    Delete,
    /// A compaction of the history, which is written first.
    Compact,
    /// The revocation of a lease, which is granted and given its keys first.
    Revoke,
}

pub const COMMANDS: [Kind; 19] = [
    repeatable("count", MAX_SCAN, |data, size| scans(data, size, |range| Range { count_only: true, ..range })),
    repeatable("filter", MAX_SCAN, |data, size| scans(data, size, |range| Range { mod_revisions: (0, 1), ..range })),
    repeatable("read an old revision", MAX_SCAN, |data, size| {
        scans(data, size, |range| Range { revision: data.keys, count_only: true, ..range })
    }),
    repeatable("sort by value", MAX_SCAN, |data, size| scans(data, size, |range| sorted(range, SortField::Value))),
    repeatable("sort by revision", MAX_SCAN, |data, size| scans(data, size, |range| sorted(range, SortField::ModRevision))),
    repeatable("compare", MAX_SCAN, compare),
    repeatable("list", 1 << 17, |data, size| Command::from(Range::new(data.range(size))).encode()),
    repeatable("get", MAX_PARTS, |data, size| each_key(data, size, |key| Action::Range(Range::new(KeyRange::key(key))))),
    repeatable("range operation", MAX_TRANSACTION_STEPS as u64, |_, size| {
        let step = Step::Range { start: b"k"[..].into(), end: RangeEnd::Prefix, limit: 0 };
        Operation::Transaction { compare: Vec::new(), success: vec![step; size as usize], failure: Vec::new() }.encode()
    }),
    repeatable("put", MAX_PARTS, |data, size| each_key(data, size, |key| Action::Put(Put::new(key, data.value())))),
    repeatable("put that keeps the value", MAX_PARTS, |data, size| {
        each_key(data, size, |key| Action::Put(Put { value: None, ..Put::new(key, "") }))
    }),
    repeatable("put operation", 1, |data, _| Operation::put(data.key(0), "").encode()),
    Kind { name: "compact", needs_leases: false, build: Build::Compact },
    Kind { name: "delete", needs_leases: false, build: Build::Delete },
    with_leases("list leases", |_, _| Command::Leases.encode()),
    with_leases("list a lease's keys", |_, _| Command::TimeToLive { id: HOLDER, keys: true }.encode()),
    with_leases("renew", |_, _| Command::Renew { id: HOLDER, sent: 0 }.encode()),
    Kind { name: "revoke", needs_leases: true, build: Build::Revoke },
    with_leases("grant and let expire", |_, _| Command::Grant { id: 0, ttl: 2, sent: 0 }.encode()),
];

const fn repeatable(name: &'static str, max_size: u64, build: fn(Data, u64) -> Vec<u8>) -> Kind {
    Kind { name, needs_leases: false, build: Build::Repeatable(max_size, build) }
}

const fn with_leases(name: &'static str, build: fn(Data, u64) -> Vec<u8>) -> Kind {
    Kind { needs_leases: true, ..repeatable(name, 1, build) }
}

impl Kind {
    pub const fn max_size(&self, data: Data) -> u64 {
        if let Build::Repeatable(max_size, _) = self.build { max_size } else { data.keys }
    }

    pub const fn is_repeatable(&self) -> bool {
        matches!(self.build, Build::Repeatable(..))
    }

    pub const fn is_compaction(&self) -> bool {
        matches!(self.build, Build::Compact)
    }

    /// Whether a read-only client may send the command.
    pub fn is_read(&self, data: Data) -> bool {
        let Build::Repeatable(_, build) = self.build else { return false };
        let bytes = build(data, 1);
        Command::decode(&bytes).map_or_else(|| Operation::decode(&bytes).unwrap().is_read(), |command| command.is_read())
    }

    /// Prepares the store, and returns the operations of a request. There are none if the command is too large for one.
    pub async fn request(&self, client: &Client, data: Data, size: u64) -> Vec<Vec<u8>> {
        let command = match self.build {
            Build::Repeatable(_, build) => {
                let operation = build(data, size);
                return vec![operation.clone(); operations_per_request(operation.len())];
            }
            Build::Delete => {
                data.write(client, size).await;
                Command::Action(Action::Delete { keys: data.range(size), previous: false })
            }
            Build::Compact => {
                data.write(client, size).await;
                let status = client.operation(Command::Status.encode()).await.unwrap();
                Command::Compact { revision: Response::decode(&status.result).unwrap().revision }
            }
            Build::Revoke => {
                // The first lease was filled while its account could still compact, and so is larger than allowed now.
                run_all(client, once(Command::Revoke { id: HOLDER })).await;
                run_all(client, once(Command::Grant { id: HOLDER, ttl: LONG_TTL, sent: 0 })).await;
                data.write(client, size).await;
                Command::Revoke { id: HOLDER }
            }
        };
        vec![command.encode()]
    }
}

/// Ranges that hold `size` keys together.
fn ranges(data: Data, size: u64) -> impl Iterator<Item = KeyRange> {
    let count = size.div_ceil(data.keys).min(MAX_PARTS);
    (0..count).map(move |_| data.range(size / count))
}

fn transaction(conditions: Vec<Condition>, success: Vec<Action>) -> Vec<u8> {
    Command::Transaction(vec![Transaction { conditions, success, failure: Vec::new() }]).encode()
}

fn scans(data: Data, size: u64, refine: impl Fn(Range) -> Range) -> Vec<u8> {
    transaction(Vec::new(), ranges(data, size).map(|keys| Action::Range(refine(Range::new(keys)))).collect())
}

/// Sorts a range and skips all of it, so that no limit on results ends the command.
fn sorted(range: Range, field: SortField) -> Range {
    Range { sort: Some(Sort { field, descending: true }), offset: u64::MAX, ..range }
}

fn compare(data: Data, size: u64) -> Vec<u8> {
    let condition = |keys| Condition { keys, relation: Relation::Equal, operand: Operand::Value(data.value().into()) };
    let bytes = data.value().len() as u64;
    // More conditions than these could not fit into a request.
    transaction(ranges(data, size).take(((4 << 20) / bytes) as usize).map(condition).collect(), Vec::new())
}

/// A transaction with one action for each of `size` keys. The keys are far apart, so that few lookups share a path in the index.
fn each_key(data: Data, size: u64, action: impl Fn(Vec<u8>) -> Action) -> Vec<u8> {
    transaction(Vec::new(), (0..size.min(data.keys)).map(|number| action(data.key(number * 7919 % data.keys))).collect())
}
