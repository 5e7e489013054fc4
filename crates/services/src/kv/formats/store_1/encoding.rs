//! Translates between commands and operations, so that programs need to know only commands.

use super::operation::{Compare, Expected, Operation, Step, Target};
use super::result::{KvError, KvResult, StepResult};
use crate::kv::{
    Action, ActionResult, Command, Condition, Entry, KeyRange, Operand, Put, Range, RangeEnd, RangeResult, Relation, Response,
    ResponseBody, StoreError, Transaction,
};

/// The form in which a command and its response travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// An [`Operation`] and its [`KvResult`]. A read of one key with a limit of 0 is sent as a get.
    ///
    /// The response differs from a command's in two ways: a put always returns the replaced entry, but with only its
    /// `mod_revision`, and a range counts only the entries that it returns.
    Operation,
    /// The operation for a transaction that has one condition of equality and one put, both of the same key. If the condition fails,
    /// the response also has a read of that key.
    CompareAndSwap,
    /// The command itself.
    Command,
}

impl Encoding {
    /// The newest encoding that a version of the store accepts.
    pub const fn of_version(version: u32) -> Self {
        if version > 1 { Self::Command } else { Self::Operation }
    }

    /// The bytes to send. A command that this encoding cannot express is sent as it is, and store version 1 refuses it.
    pub fn encode(self, command: &Command) -> Vec<u8> {
        let operation = match (self, command) {
            (Self::Operation, Command::Action(action)) => step(action).map(Operation::Step),
            (Self::Operation, Command::Transaction(all)) if let [only] = all.as_slice() => transaction(only),
            (Self::CompareAndSwap, Command::Transaction(all)) if let [only] = all.as_slice() => compare_and_swap(only),
            _ => None,
        };
        operation.map_or_else(|| command.encode(), |operation| operation.encode())
    }

    /// Decodes the result of bytes from [`encode`](Self::encode).
    pub fn decode(self, result: &[u8]) -> Result<Response, StoreError> {
        if self != Self::Command
            && let Ok(result) = KvResult::decode(result)
        {
            return result.try_into();
        }
        Response::decode(result)
    }
}

fn compare_and_swap(swap: &Transaction) -> Option<Operation> {
    let Operation::Transaction { compare, success, failure } = transaction(swap)? else { return None };
    let ([condition], [Step::Put { key, value }], []) = (compare.as_slice(), success.as_slice(), failure.as_slice()) else {
        return None;
    };
    let expected = match &condition.target {
        Target::Version(0) => Expected::Absent,
        Target::ModRevision(revision) => Expected::ModRevision(*revision),
        Target::Value(value) => Expected::Value(value.clone()),
        _ => return None,
    };
    let is_swap = condition.key == *key && condition.relation == Relation::Equal;
    is_swap.then(|| Operation::CompareAndSwap { key: key.clone(), expected, value: value.clone() })
}

fn transaction(Transaction { conditions, success, failure }: &Transaction) -> Option<Operation> {
    Some(Operation::Transaction {
        compare: conditions.iter().map(compare).collect::<Option<_>>()?,
        success: success.iter().map(step).collect::<Option<_>>()?,
        failure: failure.iter().map(step).collect::<Option<_>>()?,
    })
}

fn compare(Condition { keys, relation, operand }: &Condition) -> Option<Compare> {
    let target = match *operand {
        Operand::Version(version) => Target::Version(version.try_into().ok()?),
        Operand::CreateRevision(revision) => Target::CreateRevision(revision.try_into().ok()?),
        Operand::ModRevision(revision) => Target::ModRevision(revision.try_into().ok()?),
        Operand::Value(ref value) => Target::Value(value.clone()),
        Operand::Lease(_) => return None,
    };
    (keys.end == RangeEnd::Start).then(|| Compare { key: keys.start.clone(), relation: *relation, target })
}

fn step(action: &Action) -> Option<Step> {
    match action {
        Action::Put(Put { key, value: Some(value), lease: Some(0), previous: false }) => {
            Some(Step::Put { key: key.clone(), value: value.clone() })
        }
        Action::Delete { keys: KeyRange { start, end: RangeEnd::Start }, previous: false } => {
            Some(Step::Delete { key: start.clone() })
        }
        Action::Range(range) if *range == Range { limit: range.limit, ..Range::new(range.keys.clone()) } => {
            let KeyRange { start, end } = range.keys.clone();
            Some(match range.limit {
                0 if end == RangeEnd::Start => Step::Get { key: start },
                u64::MAX => Step::Range { start, end, limit: 0 },
                limit => Step::Range { start, end, limit },
            })
        }
        _ => None,
    }
}

impl Range {
    /// A read that [`Encoding::Operation`] sends as a range, even if it has only one key. A limit of 0 reads all entries.
    pub fn listing(keys: KeyRange, limit: u64) -> Self {
        Self { limit: if limit == 0 { u64::MAX } else { limit }, ..Self::new(keys) }
    }
}

impl From<Operation> for Command {
    fn from(operation: Operation) -> Self {
        let transaction = match operation {
            Operation::Step(step) => return Self::Action(step.into()),
            Operation::CompareAndSwap { key, expected, value } => Transaction {
                conditions: vec![Condition { keys: KeyRange::key(&key), relation: Relation::Equal, operand: expected.into() }],
                success: vec![Action::Put(Put::new(key, value))],
                failure: Vec::new(),
            },
            Operation::Transaction { compare, success, failure } => Transaction {
                conditions: compare.into_iter().map(Condition::from).collect(),
                success: success.into_iter().map(Action::from).collect(),
                failure: failure.into_iter().map(Action::from).collect(),
            },
        };
        Self::Transaction(vec![transaction])
    }
}

impl From<Step> for Action {
    fn from(step: Step) -> Self {
        match step {
            Step::Put { key, value } => Self::Put(Put::new(key, value)),
            Step::Get { key } => Self::Range(Range::new(KeyRange::key(key))),
            Step::Delete { key } => Self::Delete { keys: KeyRange::key(key), previous: false },
            Step::Range { start, end, limit } => Self::Range(Range::listing(KeyRange { start, end }, limit)),
        }
    }
}

impl From<Expected> for Operand {
    fn from(expected: Expected) -> Self {
        match expected {
            Expected::Absent => Self::Version(0),
            Expected::Value(value) => Self::Value(value),
            Expected::ModRevision(revision) => Self::ModRevision(Operand::number(revision)),
        }
    }
}

impl From<Compare> for Condition {
    fn from(Compare { key, relation, target }: Compare) -> Self {
        let operand = match target {
            Target::Version(version) => Operand::Version(Operand::number(version)),
            Target::CreateRevision(revision) => Operand::CreateRevision(Operand::number(revision)),
            Target::ModRevision(revision) => Operand::ModRevision(Operand::number(revision)),
            Target::Value(value) => Operand::Value(value),
        };
        Self { keys: KeyRange::key(key), relation, operand }
    }
}

impl TryFrom<KvResult> for Response {
    type Error = StoreError;

    fn try_from(result: KvResult) -> Result<Self, StoreError> {
        let (revision, succeeded, steps) = match result {
            KvResult::Step(step) => return Ok(Self { revision: step.revision(), body: ResponseBody::Actions(vec![step.into()]) }),
            KvResult::CompareAndSwap { revision, swapped: true, .. } => {
                (revision, true, vec![StepResult::Put { revision, previous: None }])
            }
            KvResult::CompareAndSwap { revision, current, .. } => {
                (revision, false, vec![StepResult::Get { revision, entry: current }])
            }
            KvResult::Transaction { revision, succeeded, results } => (revision, succeeded, results),
            KvResult::Error(error) => return Err(error.into()),
        };
        let mut results = vec![ActionResult::Transaction { succeeded, actions: steps.len().try_into().unwrap_or(u32::MAX) }];
        results.extend(steps.into_iter().map(ActionResult::from));
        Ok(Self { revision, body: ResponseBody::Actions(results) })
    }
}

impl From<StepResult> for ActionResult {
    fn from(result: StepResult) -> Self {
        let read = |revision, entries: Vec<Entry>, more| {
            Self::Range(RangeResult { revision, count: entries.len() as u64, entries, more, is_partial: false })
        };
        match result {
            StepResult::Put { revision, previous } => {
                Self::Put { revision, previous: previous.map(|mod_revision| Entry { mod_revision, ..Entry::default() }) }
            }
            StepResult::Get { revision, entry } => read(revision, Vec::from_iter(entry), false),
            StepResult::Delete { revision, deleted } => Self::Delete { revision, deleted, previous: Vec::new() },
            StepResult::Range { revision, entries, more } => read(revision, entries, more),
        }
    }
}

impl From<KvError> for StoreError {
    fn from(error: KvError) -> Self {
        match error {
            _ if error.is_busy() => Self::Busy,
            _ if let Some(denial) = error.denial() => denial.into(),
            KvError::Malformed => Self::Unsupported,
            KvError::EmptyKey => Self::EmptyKey,
            KvError::DuplicateKey => Self::DuplicateKey,
            KvError::TooLarge { limit, maximum } => Self::TooLarge { limit, maximum },
        }
    }
}
