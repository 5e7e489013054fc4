//! Chooses the branches of nested transactions, all from the state before the outermost one.

use super::scan::View;
use crate::kv::entries::EntryView;
use crate::kv::work::Task;
use crate::kv::{Action, Condition, Operand, Transaction};

/// One result of a command, before it is computed.
#[derive(Clone, Copy)]
pub(super) enum Planned<'a> {
    Transaction { succeeded: bool, actions: u32 },
    Action(&'a Action),
}

/// The actions that run, in order, each transaction before its own. `all` must have passed the store's limits.
pub(super) fn plan<'a>(view: View<'_>, all: &'a [Transaction]) -> Vec<Planned<'a>> {
    let (mut planned, mut stack) = (Vec::new(), vec![&Action::Nested(0)]);
    while let Some(action) = stack.pop() {
        let Action::Nested(index) = action else {
            planned.push(Planned::Action(action));
            continue;
        };
        let Some(transaction) = all.get(*index as usize) else { continue };
        let succeeded = transaction.conditions.iter().all(|condition| holds(view, condition));
        let branch = if succeeded { &transaction.success } else { &transaction.failure };
        planned.push(Planned::Transaction { succeeded, actions: u32::try_from(branch.len()).unwrap_or(u32::MAX) });
        stack.extend(branch.iter().rev());
    }
    planned
}

fn holds(view: View<'_>, condition: &Condition) -> bool {
    let mut entries = view.scan(&condition.keys, 0).filter_map(|found| view.entry(found)).peekable();
    if entries.peek().is_none() {
        return !matches!(condition.operand, Operand::Value(_)) && holds_for(EntryView::default(), condition);
    }
    let compared_bytes = if let Operand::Value(value) = &condition.operand { value.len() } else { 0 };
    entries.all(|entry| view.work.afford(Task::Compare(compared_bytes)) && holds_for(entry.view(), condition))
}

fn holds_for(entry: EntryView<'_>, condition: &Condition) -> bool {
    condition.relation.holds(match &condition.operand {
        Operand::Version(version) => entry.version.cast_signed().cmp(version),
        Operand::CreateRevision(revision) => entry.create_revision.cast_signed().cmp(revision),
        Operand::ModRevision(revision) => entry.mod_revision.cast_signed().cmp(revision),
        Operand::Value(value) => entry.value.cmp(value),
        Operand::Lease(lease) => entry.lease.cast_signed().cmp(lease),
    })
}
