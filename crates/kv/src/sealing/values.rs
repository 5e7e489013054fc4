//! Finds the values in commands, operations and their results.

use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, Entry, Event, Expected, Interval, Invocation, KeyRange, KvResult, Operand, Operation, Put,
    Range, Response, ResponseBody, SecretId, SortField, Step, StepResult, Target, Transaction,
};

/// A value and its key.
pub(super) struct Slot<'a> {
    pub key: &'a Blob,
    pub value: &'a mut Blob,
}

/// The parts of a request that concern values.
#[derive(Default)]
pub(super) struct Sent<'a> {
    pub written: Vec<Slot<'a>>,
    /// The keys whose values it compares or sorts by.
    pub compared: Vec<Interval>,
    /// Whether it is the page of an import, whose values may name any secret.
    pub is_import: bool,
}

impl<'a> From<&'a mut Entry> for Slot<'a> {
    fn from(entry: &'a mut Entry) -> Self {
        Self { key: &entry.key, value: &mut entry.value }
    }
}

impl<'a> Sent<'a> {
    pub const fn is_empty(&self) -> bool {
        self.written.is_empty() && self.compared.is_empty()
    }

    pub fn of_command(command: &'a mut Command) -> Self {
        let mut sent = Self::default();
        match command {
            Command::Action(action) => sent.add_action(action),
            Command::Transaction(all) | Command::Propose { transaction: all, .. } => sent.add_transactions(all),
            Command::Import(page) => {
                sent.written.extend(page.entries.iter_mut().map(Slot::from));
                sent.is_import = true;
            }
            _ => {}
        }
        sent
    }

    pub fn of_operation(operation: &'a mut Operation) -> Self {
        let mut sent = Self::default();
        match operation {
            Operation::Step(step) => sent.add_step(step),
            Operation::CompareAndSwap { key, expected, value } => {
                if matches!(expected, Expected::Value(_)) {
                    sent.compared.push((&KeyRange::key(&*key)).into());
                }
                sent.written.push(Slot { key, value });
            }
            Operation::Transaction { compare, success, failure } => {
                let of_values = compare.iter().filter(|compare| matches!(compare.target, Target::Value(_)));
                sent.compared.extend(of_values.map(|compare| Interval::from(&KeyRange::key(&compare.key))));
                success.iter_mut().chain(failure).for_each(|step| sent.add_step(step));
            }
        }
        sent
    }

    fn add_transactions(&mut self, all: &'a mut [Transaction]) {
        for Transaction { conditions, success, failure } in all {
            let of_values = conditions.iter().filter(|condition| matches!(condition.operand, Operand::Value(_)));
            self.compared.extend(of_values.map(|condition| Interval::from(&condition.keys)));
            success.iter_mut().chain(failure).for_each(|action| self.add_action(action));
        }
    }

    fn add_action(&mut self, action: &'a mut Action) {
        match action {
            Action::Put(Put { key, value: Some(value), .. }) => self.written.push(Slot { key, value }),
            Action::Range(range) if sorts_by_value(range) => self.compared.push((&range.keys).into()),
            _ => {}
        }
    }

    fn add_step(&mut self, step: &'a mut Step) {
        if let Step::Put { key, value } = step {
            self.written.push(Slot { key, value });
        }
    }
}

pub(crate) fn sorts_by_value(range: &Range) -> bool {
    range.sort.is_some_and(|sort| sort.field == SortField::Value)
}

/// Whether a command depends on the sealed ranges. Other commands need not wait for them.
pub(super) fn concerns_values(command: &Command) -> bool {
    let in_action = |action: &Action| match action {
        Action::Put(put) => put.value.as_ref().is_some_and(|value| !value.is_empty()),
        Action::Range(range) => sorts_by_value(range),
        _ => false,
    };
    let in_transaction = |Transaction { conditions, success, failure }: &Transaction| {
        conditions.iter().any(|condition| matches!(condition.operand, Operand::Value(_)))
            || success.iter().chain(failure).any(in_action)
    };
    match command {
        Command::Action(action) => in_action(action),
        Command::Transaction(all) | Command::Propose { transaction: all, .. } => all.iter().any(in_transaction),
        Command::Import(page) => !page.entries.is_empty(),
        _ => false,
    }
}

/// The values in a response.
pub(super) fn in_response(body: &mut ResponseBody) -> Vec<Slot<'_>> {
    match body {
        ResponseBody::Actions(results) => results.iter_mut().flat_map(entries_of_action).map(Slot::from).collect(),
        ResponseBody::History(page) => page.versions.iter_mut().flat_map(|version| &mut version.entry).map(Slot::from).collect(),
        ResponseBody::TimedHistory(timed) => {
            timed.page.versions.iter_mut().flat_map(|version| &mut version.entry).map(Slot::from).collect()
        }
        ResponseBody::JointWrite(write) => {
            let mut sent = Sent::default();
            sent.add_transactions(&mut write.transaction);
            sent.written
        }
        _ => Vec::new(),
    }
}

fn entries_of_action(result: &mut ActionResult) -> &mut [Entry] {
    match result {
        ActionResult::Range(range) => &mut range.entries,
        ActionResult::Put { previous, .. } => previous.as_mut_slice(),
        ActionResult::Delete { previous, .. } => previous,
        _ => &mut [],
    }
}

/// The values in the result of an operation.
pub(super) fn in_result(result: &mut KvResult) -> Vec<Slot<'_>> {
    match result {
        KvResult::Step(step) => entries_of_step(step).iter_mut().map(Slot::from).collect(),
        KvResult::CompareAndSwap { current, .. } => current.iter_mut().map(Slot::from).collect(),
        KvResult::Transaction { results, .. } => results.iter_mut().flat_map(entries_of_step).map(Slot::from).collect(),
        KvResult::Error(_) => Vec::new(),
    }
}

fn entries_of_step(result: &mut StepResult) -> &mut [Entry] {
    match result {
        StepResult::Get { entry, .. } => entry.as_mut_slice(),
        StepResult::Range { entries, .. } => entries,
        StepResult::Put { .. } | StepResult::Delete { .. } => &mut [],
    }
}

/// The lists of deleted entries in a response.
pub(super) fn deleted_entries(body: &mut ResponseBody) -> impl Iterator<Item = &mut Vec<Entry>> {
    let results = if let ResponseBody::Actions(results) = body { results.as_mut_slice() } else { &mut [] };
    results.iter_mut().filter_map(|result| match result {
        ActionResult::Delete { previous, .. } => Some(previous),
        _ => None,
    })
}

/// The reads that give the values that a writing command may return.
pub(super) fn returned_by_command(command: &Command) -> Vec<Range> {
    let of_action = |action: &Action| match action {
        Action::Range(range) if !range.keys_only && !range.count_only => Some(range.clone()),
        Action::Put(put) if put.previous => Some(Range::new(KeyRange::key(&put.key))),
        Action::Delete { keys, previous: true } => Some(Range::new(keys.clone())),
        _ => None,
    };
    match command {
        _ if command.is_read() => Vec::new(),
        Command::Action(action) => of_action(action).into_iter().collect(),
        Command::Transaction(all) => {
            all.iter().flat_map(|one| one.success.iter().chain(&one.failure)).filter_map(of_action).collect()
        }
        _ => Vec::new(),
    }
}

/// The same for an operation.
pub(super) fn returned_by_operation(operation: &Operation) -> Vec<Range> {
    let of_step = |step: &Step| match step {
        Step::Get { key } => Some(Range::new(KeyRange::key(key))),
        Step::Range { start, end, .. } => Some(Range::new(KeyRange { start: start.clone(), end: end.clone() })),
        Step::Put { .. } | Step::Delete { .. } => None,
    };
    match operation {
        Operation::Transaction { success, failure, .. } if !operation.is_read() => {
            success.iter().chain(failure).filter_map(of_step).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether a command with this response has changed anything.
pub(super) fn has_written(command: &Command, body: &ResponseBody) -> bool {
    let is_write = |result: &ActionResult| matches!(result, ActionResult::Put { .. } | ActionResult::Delete { .. });
    if let ResponseBody::Actions(results) = body { results.iter().any(is_write) } else { !command.is_read() }
}

/// The revision after a transaction that has written.
pub(super) fn revision_of_write(result: &KvResult) -> Option<u64> {
    let is_write = |result: &StepResult| matches!(result, StepResult::Put { .. } | StepResult::Delete { .. });
    let KvResult::Transaction { revision, results, .. } = result else { return None };
    results.iter().any(is_write).then_some(*revision)
}

/// The keys and sealed values in an encoded command or operation and in its result, as a receipt holds them.
#[doc(hidden)]
pub fn sealed_values(request: &[u8], result: &[u8]) -> Vec<(Blob, Blob)> {
    let mut found = Vec::new();
    let mut add = |slots: Vec<Slot<'_>>| {
        let sealed = slots.into_iter().filter(|slot| SecretId::of_value(slot.value).is_some());
        found.extend(sealed.map(|slot| (slot.key.clone(), slot.value.clone())));
    };
    if let Some(Invocation { mut command, .. }) = Invocation::decode(request) {
        add(Sent::of_command(&mut command).written);
        Response::decode(result).into_iter().for_each(|mut response| add(in_response(&mut response.body)));
    } else if let Ok(mut operation) = Operation::decode(request) {
        add(Sent::of_operation(&mut operation).written);
        KvResult::decode(result).into_iter().for_each(|mut result| add(in_result(&mut result)));
    }
    found
}

/// Whether an event has a value in the form of a sealed one. Others need not be copied in order to open them.
#[doc(hidden)]
pub fn has_sealed_value(event: &Event) -> bool {
    event.entry.iter().chain(&event.previous).any(|entry| SecretId::of_value(&entry.value).is_some())
}
