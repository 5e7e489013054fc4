//! Replays commands on the reference model of operations, so that one history can hold both.

use pbft_services::kv::{
    Action, ActionResult, Command, Compare, Condition, Entry, KeyRange, KvResult, Model, Operand, Operation, Put, Range, RangeEnd,
    RangeResult, Response, ResponseBody, Step, StepResult, Target,
};

/// Applies a command and returns its response, or `None` if the model refuses the command or cannot express it.
pub(super) fn apply(model: &mut Model, command: &Command) -> Option<Response> {
    let mut results = Vec::new();
    let actions = match command {
        Command::Action(action) => std::slice::from_ref(action),
        Command::Transaction(all) => {
            let [transaction] = all.as_slice() else { return None };
            let succeeded = all_hold(model, &transaction.conditions)?;
            let branch = if succeeded { &transaction.success } else { &transaction.failure };
            results.push(ActionResult::Transaction { succeeded, actions: branch.len().try_into().ok()? });
            branch
        }
        _ => return None,
    };
    let mut replay = Replay { before: model.clone(), model, writes: Vec::new() };
    for action in actions {
        results.push(replay.run(action)?);
    }
    Some(Response { revision: model.revision(), body: ResponseBody::Actions(results) })
}

/// Whether a response reports a change.
pub(super) fn is_write(response: &Response) -> bool {
    let ResponseBody::Actions(results) = &response.body else { return false };
    results.iter().any(|result| matches!(result, ActionResult::Put { .. } | ActionResult::Delete { deleted: 1.., .. }))
}

fn all_hold(model: &mut Model, conditions: &[Condition]) -> Option<bool> {
    let compare = conditions.iter().map(comparison).collect::<Option<_>>()?;
    match model.apply(&Operation::Transaction { compare, success: Vec::new(), failure: Vec::new() }) {
        KvResult::Transaction { succeeded, .. } => Some(succeeded),
        _ => None,
    }
}

fn comparison(condition: &Condition) -> Option<Compare> {
    if condition.keys.end != RangeEnd::Start {
        return None;
    }
    let target = match condition.operand.clone() {
        Operand::Version(version) => Target::Version(version.try_into().ok()?),
        Operand::CreateRevision(revision) => Target::CreateRevision(revision.try_into().ok()?),
        Operand::ModRevision(revision) => Target::ModRevision(revision.try_into().ok()?),
        Operand::Value(value) => Target::Value(value),
        Operand::Lease(_) => return None,
    };
    Some(Compare::new(&condition.keys.start, condition.relation, target))
}

/// One command whose actions are being applied.
struct Replay<'a> {
    /// The state before the command.
    before: Model,
    /// That state with `writes` applied.
    model: &'a mut Model,
    writes: Vec<Step>,
}

impl Replay<'_> {
    fn run(&mut self, action: &Action) -> Option<ActionResult> {
        match action {
            Action::Range(range) => self.range(range).map(ActionResult::Range),
            Action::Put(Put { key, value: Some(value), lease: Some(0), previous }) => {
                let replaced = self.entries(&KeyRange::key(key))?.pop();
                let revision = self.write([Step::put(key, value)])?;
                Some(ActionResult::Put { revision, previous: replaced.filter(|_| *previous) })
            }
            Action::Delete { keys, previous } => {
                let found = self.entries(keys)?;
                let revision = self.write(found.iter().map(|entry| Step::delete(&entry.key)))?;
                let deleted = found.len() as u64;
                Some(ActionResult::Delete { revision, deleted, previous: if *previous { found } else { Vec::new() } })
            }
            _ => None,
        }
    }

    fn range(&mut self, range: &Range) -> Option<RangeResult> {
        let supported = Range { limit: range.limit, ..Range::new(range.keys.clone()) };
        if *range != supported {
            return None;
        }
        let mut entries = self.entries(&range.keys)?;
        let count = entries.len() as u64;
        let more = range.limit != 0 && range.limit < count;
        if more {
            entries.truncate(range.limit.try_into().ok()?);
        }
        Some(RangeResult { revision: self.model.revision(), entries, count, more, is_partial: false })
    }

    fn entries(&mut self, keys: &KeyRange) -> Option<Vec<Entry>> {
        match self.model.apply(&Operation::range(&keys.start, keys.end.clone(), 0)) {
            KvResult::Step(StepResult::Range { entries, more: false, .. }) => Some(entries),
            _ => None,
        }
    }

    /// Adds writes, and returns the revision after them.
    fn write(&mut self, steps: impl IntoIterator<Item = Step>) -> Option<u64> {
        self.writes.extend(steps);
        // All writes of a command share one revision, so they run again as one transaction.
        self.model.clone_from(&self.before);
        match self.model.apply(&Operation::Transaction { compare: Vec::new(), success: self.writes.clone(), failure: Vec::new() }) {
            KvResult::Transaction { revision, .. } => Some(revision),
            _ => None,
        }
    }
}
