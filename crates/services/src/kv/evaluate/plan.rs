//! Chooses the branches of nested transactions, all from the state before the outermost one.

use super::scan::{Pending, View};
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::work::{Task, Work};
use crate::kv::{Action, Condition, Operand, Range, StoreError, Transaction};

/// One result of a command, before it is computed.
#[derive(Clone, Copy)]
pub(in crate::kv) enum Planned<'a> {
    Transaction { succeeded: bool, actions: u32 },
    Action(&'a Action),
}

/// The [`plan`] that a read-only transaction had at `revision`.
pub(in crate::kv) fn plan_at<'a>(
    state: &State,
    work: &Work,
    all: &'a [Transaction],
    revision: u64,
) -> Result<Vec<Planned<'a>>, StoreError> {
    for condition in all.iter().flat_map(|transaction| &transaction.conditions) {
        state.check_readable(&Range { revision, ..Range::new(condition.keys.clone()) })?;
    }
    let planned = plan(View { state, pending: &Pending::new(), work }, all, revision);
    work.check()?;
    Ok(planned)
}

/// The actions that run, in order, each transaction before its own. `all` must have passed the store's limits. The conditions see
/// `revision`, or the current one for 0.
pub(super) fn plan<'a>(view: View<'_>, all: &'a [Transaction], revision: u64) -> Vec<Planned<'a>> {
    let (mut planned, mut stack) = (Vec::new(), vec![&Action::Nested(0)]);
    while let Some(action) = stack.pop() {
        let Action::Nested(index) = action else {
            planned.push(Planned::Action(action));
            continue;
        };
        let Some(transaction) = all.get(*index as usize) else { continue };
        let succeeded = transaction.conditions.iter().all(|condition| holds(view, condition, revision));
        let branch = if succeeded { &transaction.success } else { &transaction.failure };
        planned.push(Planned::Transaction { succeeded, actions: u32::try_from(branch.len()).unwrap_or(u32::MAX) });
        stack.extend(branch.iter().rev());
    }
    planned
}

fn holds(view: View<'_>, condition: &Condition, revision: u64) -> bool {
    let mut entries = view.scan(&condition.keys, revision).filter_map(|found| view.entry(found)).peekable();
    if entries.peek().is_none() {
        return holds_for(None, condition);
    }
    let is_affordable = |entry: &EntryRef<'_>| match &condition.operand {
        Operand::Value(value) => view.work.afford(Task::Compare(value.len())) && view.work.afford(entry.loading()),
        _ => view.work.afford(Task::Compare(0)),
    };
    entries.all(|entry| is_affordable(&entry) && holds_for(Some(&entry), condition))
}

/// An absent entry has zeros for its numbers, and fails every comparison of its value.
fn holds_for(entry: Option<&EntryRef<'_>>, condition: &Condition) -> bool {
    let metadata = entry.map(EntryRef::metadata).unwrap_or_default();
    condition.relation.holds(match (&condition.operand, entry) {
        (Operand::Version(version), _) => metadata.version.cast_signed().cmp(version),
        (Operand::CreateRevision(revision), _) => metadata.create_revision.cast_signed().cmp(revision),
        (Operand::ModRevision(revision), _) => metadata.mod_revision.cast_signed().cmp(revision),
        (Operand::Lease(lease), _) => metadata.lease.cast_signed().cmp(lease),
        (Operand::Value(value), Some(entry)) => (*entry.value()).cmp(value),
        (Operand::Value(_), None) => return false,
    })
}
