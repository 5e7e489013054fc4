//! The model of the operations that every version of the store has.

use super::{Model, Version, is_related, select};
use pbft_services::kv::{Compare, Entry, Expected, KeyRange, KvError, KvResult, Operation, Step, StepResult, StoreError, Target};
use std::collections::BTreeSet;

impl Model {
    /// Runs an operation. The refusal by the quota has no text.
    pub fn apply_operation(&mut self, operation: &Operation) -> KvResult {
        let mut draft = self.draft();
        let result = match operation {
            Operation::Step(step) => KvResult::Step(self.step(&mut draft, step)),
            Operation::CompareAndSwap { key, expected, value } => {
                let current = self.current().get(key).cloned();
                let swapped = match (expected, &current) {
                    (Expected::Absent | Expected::ModRevision(0), current) => current.is_none(),
                    (Expected::Value(value), Some(entry)) => entry.value == *value,
                    (Expected::ModRevision(revision), Some(entry)) => entry.mod_revision == *revision,
                    (_, None) => false,
                };
                if swapped {
                    self.step(&mut draft, &Step::Put { key: key.clone(), value: value.clone() });
                }
                KvResult::CompareAndSwap { revision: self.revision_with(&draft), swapped, current: current.filter(|_| !swapped) }
            }
            Operation::Transaction { success, failure, .. } if has_conflict(success) || has_conflict(failure) => {
                KvResult::Error(KvError::DuplicateKey)
            }
            Operation::Transaction { compare, success, failure } => {
                let succeeded = compare.iter().all(|compare| self.compare(compare));
                let results = if succeeded { success } else { failure }.iter().map(|step| self.step(&mut draft, step)).collect();
                KvResult::Transaction { revision: self.revision_with(&draft), succeeded, results }
            }
        };
        // These operations report their deletions first, each kind in the order of the keys.
        draft.events.sort_by(|one, other| (one.entry.is_some(), &one.key).cmp(&(other.entry.is_some(), &other.key)));
        match self.commit(draft) {
            Ok(()) => result,
            Err(StoreError::NoSpace { quota }) => KvResult::Error(KvError::TooLarge { limit: String::new(), maximum: quota }),
            Err(error @ StoreError::Denied(_)) => {
                KvResult::Error(KvError::TooLarge { limit: format!("{error}. The number of such requests"), maximum: 0 })
            }
            Err(error) => unreachable!("only a guard or a quota refuses a commit, not {error}"),
        }
    }

    fn step(&self, draft: &mut Version, step: &Step) -> StepResult {
        match step {
            Step::Get { key } => StepResult::Get { revision: self.revision_with(draft), entry: draft.keys.get(key).cloned() },
            Step::Put { key, value } => {
                let previous = self.put_value(draft, key, value, 0).map(|entry| entry.mod_revision);
                StepResult::Put { revision: self.revision_with(draft), previous }
            }
            Step::Delete { key } => {
                let is_there = draft.keys.contains_key(key);
                if is_there {
                    self.write(draft, key.clone(), None);
                }
                StepResult::Delete { revision: self.revision_with(draft), deleted: is_there.into() }
            }
            Step::Range { start, end, limit } => {
                let mut entries = select(&draft.keys, &KeyRange { start: start.clone(), end: end.clone() });
                let limit = if *limit == 0 { usize::MAX } else { *limit as usize };
                let more = entries.len() > limit;
                entries.truncate(limit);
                StepResult::Range { revision: self.revision_with(draft), entries, more }
            }
        }
    }

    fn compare(&self, Compare { key, relation, target }: &Compare) -> bool {
        let entry = self.current().get(key);
        let number = |field: fn(&Entry) -> u64, given: &u64| is_related(*relation, &entry.map_or(0, field), given);
        match target {
            Target::Version(given) => number(|entry| entry.version, given),
            Target::CreateRevision(given) => number(|entry| entry.create_revision, given),
            Target::ModRevision(given) => number(|entry| entry.mod_revision, given),
            Target::Value(given) => entry.is_some_and(|entry| is_related(*relation, &entry.value, given)),
        }
    }
}

/// Whether a branch puts a key twice, or both puts and deletes it.
fn has_conflict(steps: &[Step]) -> bool {
    let mut put = BTreeSet::new();
    steps.iter().any(|step| matches!(step, Step::Put { key, .. } if !put.insert(key)))
        || steps.iter().any(|step| matches!(step, Step::Delete { key } if put.contains(key)))
}
