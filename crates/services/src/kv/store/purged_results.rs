//! Finds the values that a purge concerns in results and in joint writes, which the state holds too (R39).

use crate::kv::{
    Action, ActionResult, Condition, Entry, Interval, KeyHistory, KeySet, KvResult, Operand, Purge, Put, Response, ResponseBody,
    StepResult, Transaction,
};

impl Purge {
    /// Whether the encoded result of a command or operation holds such a value. A current value counts too, because it is simpler to
    /// drop a result than to find out whether its value has been replaced.
    pub(super) fn concerns_result(&self, result: &[u8]) -> bool {
        Response::decode(result).is_ok_and(|response| self.concerns_response(&response.body))
            || KvResult::decode(result).is_ok_and(|result| self.concerns_operation(&result))
    }

    pub(super) fn concerns_transactions(&self, all: &[Transaction]) -> bool {
        let keys = KeySet::from_iter([Interval::from(&self.keys)]);
        let in_condition = |condition: &Condition| match &condition.operand {
            Operand::Value(value) => keys.overlaps(&(&condition.keys).into()) && self.erases(value),
            _ => false,
        };
        let in_action = |action: &Action| match action {
            Action::Put(Put { key, value: Some(value), .. }) => keys.contains(key) && self.erases(value),
            _ => false,
        };
        all.iter().any(|one| one.conditions.iter().any(in_condition) || one.actions().any(in_action))
    }

    fn concerns_response(&self, body: &ResponseBody) -> bool {
        let in_history = |page: &KeyHistory| self.concerns_any(page.versions.iter().flat_map(|version| &version.entry));
        let in_action = |result: &ActionResult| match result {
            ActionResult::Range(range) => self.concerns_any(&range.entries),
            ActionResult::Put { previous, .. } => self.concerns_any(previous),
            ActionResult::Delete { previous, .. } => self.concerns_any(previous),
            ActionResult::Transaction { .. } => false,
        };
        match body {
            ResponseBody::Actions(results) => results.iter().any(in_action),
            ResponseBody::History(page) => in_history(page),
            ResponseBody::TimedHistory(timed) => in_history(&timed.page),
            ResponseBody::JointWrite(write) => self.concerns_transactions(&write.transaction),
            _ => false,
        }
    }

    fn concerns_operation(&self, result: &KvResult) -> bool {
        let in_step = |step: &StepResult| match step {
            StepResult::Get { entry, .. } => self.concerns_any(entry),
            StepResult::Range { entries, .. } => self.concerns_any(entries),
            StepResult::Put { .. } | StepResult::Delete { .. } => false,
        };
        match result {
            KvResult::Step(step) => in_step(step),
            KvResult::CompareAndSwap { current, .. } => self.concerns_any(current),
            KvResult::Transaction { results, .. } => results.iter().any(in_step),
            KvResult::Error(_) => false,
        }
    }

    fn concerns_any<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> bool {
        entries.into_iter().any(|entry| self.keys.contains(&entry.key) && self.erases(&entry.value))
    }
}
