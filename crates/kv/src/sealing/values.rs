//! Finds the values in commands and their responses.

use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, Encoding, Entry, Event, Interval, Invocation, KeyRange, Operand, Operation, Put, Range,
    ResponseBody, SecretId, SortField, Transaction,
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

/// Whether a command with this response has changed anything.
pub(super) fn has_written(command: &Command, body: &ResponseBody) -> bool {
    let is_write = |result: &ActionResult| matches!(result, ActionResult::Put { .. } | ActionResult::Delete { .. });
    if let ResponseBody::Actions(results) = body { results.iter().any(is_write) } else { !command.is_read() }
}

/// The keys and sealed values in an encoded command or operation and in its result, as a receipt holds them.
#[doc(hidden)]
pub fn sealed_values(request: &[u8], result: &[u8]) -> Vec<(Blob, Blob)> {
    let (mut command, encoding) = match (Invocation::decode(request), Operation::decode(request)) {
        (Some(invocation), _) => (invocation.command, Encoding::Command),
        (None, Ok(operation)) => (operation.into(), Encoding::Operation),
        (None, Err(_)) => return Vec::new(),
    };
    let mut response = encoding.decode(result);
    let mut slots = Sent::of_command(&mut command).written;
    slots.extend(response.iter_mut().flat_map(|response| in_response(&mut response.body)));
    slots.retain(|slot| SecretId::of_value(slot.value).is_some());
    slots.into_iter().map(|slot| (slot.key.clone(), slot.value.clone())).collect()
}

/// Whether an event has a value in the form of a sealed one. Others need not be copied in order to open them.
#[doc(hidden)]
pub fn has_sealed_value(event: &Event) -> bool {
    event.entry.iter().chain(&event.previous).any(|entry| SecretId::of_value(&entry.value).is_some())
}
