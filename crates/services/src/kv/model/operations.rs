//! The model of the operations of store version 1. It has no buckets, and therefore no limit on their size.

use super::keys::{Model, is_related};
use crate::kv::formats::store_1::check::result_too_large;
use crate::kv::limits::Limits;
use crate::kv::{Compare, Entry, Expected, KeyRange, KvError, KvResult, Operation, Step, StepResult, Target};
use pbft_message::ServiceParameters;
use std::collections::BTreeSet;

impl Model {
    /// Runs an operation. It may use all of `max_result_bytes`, as if it were alone in its request.
    pub fn apply_operation(&mut self, operation: &Operation, parameters: &ServiceParameters) -> KvResult {
        let result = self.atomically(|model| {
            match Limits::new(parameters).check(operation) {
                Ok(()) | Err(KvError::DuplicateKey) => check_conflicts(operation)?,
                Err(error) => return Err(error),
            }
            let result = model.run(operation, parameters).filter(|result| fits(result, parameters));
            // An operation reports its deletions first, and each kind of change in the order of the keys.
            model.events.sort_by(|one, other| (one.entry.is_some(), &one.key).cmp(&(other.entry.is_some(), &other.key)));
            result.ok_or_else(|| result_too_large(parameters.max_result_bytes))
        });
        result.unwrap_or_else(KvResult::Error)
    }

    /// Returns `None` if not even the first entry of a range fits into the result.
    fn run(&mut self, operation: &Operation, parameters: &ServiceParameters) -> Option<KvResult> {
        match operation {
            Operation::Step(step) => self.step(step, parameters, KvResult::Step).map(KvResult::Step),
            Operation::CompareAndSwap { key, expected, value } => {
                let current = self.entries().get(key).cloned();
                let swapped = match (expected, &current) {
                    (Expected::Absent | Expected::ModRevision(0), current) => current.is_none(),
                    (Expected::Value(value), Some(entry)) => entry.value == *value,
                    (Expected::ModRevision(revision), Some(entry)) => entry.mod_revision == *revision,
                    (_, None) => false,
                };
                if swapped {
                    self.put(key, value, 0);
                }
                Some(KvResult::CompareAndSwap { revision: self.revision(), swapped, current: current.filter(|_| !swapped) })
            }
            Operation::Transaction { compare, success, failure } => {
                let succeeded = compare.iter().all(|compare| self.compare(compare));
                let mut results = Vec::new();
                for step in if succeeded { success } else { failure } {
                    let so_far = |result| {
                        let results = results.iter().cloned().chain([result]).collect();
                        KvResult::Transaction { revision: 0, succeeded, results }
                    };
                    results.push(self.step(step, parameters, so_far)?);
                }
                Some(KvResult::Transaction { revision: self.revision(), succeeded, results })
            }
        }
    }

    /// A range ends before the whole result, as `whole` builds it, gets too large.
    fn step(&mut self, step: &Step, parameters: &ServiceParameters, whole: impl Fn(StepResult) -> KvResult) -> Option<StepResult> {
        match step {
            Step::Get { key } => Some(StepResult::Get { revision: self.revision(), entry: self.entries().get(key).cloned() }),
            Step::Put { key, value } => {
                let previous = self.put(key, value, 0).map(|entry| entry.mod_revision);
                Some(StepResult::Put { revision: self.revision(), previous })
            }
            Step::Delete { key } => {
                let exists = self.entries().contains_key(key);
                if exists {
                    self.write(key.clone(), None);
                }
                Some(StepResult::Delete { revision: self.revision(), deleted: exists.into() })
            }
            Step::Range { start, end, limit } => {
                let found = self.select(&KeyRange { start: start.clone(), end: end.clone() });
                let maximum = parameters.max_range_entries;
                let limit = if *limit == 0 { maximum } else { maximum.min(*limit as usize) };
                let page = |count: usize| {
                    let entries = found.iter().take(count).cloned().collect();
                    StepResult::Range { revision: self.revision(), entries, more: count < found.len() }
                };
                let counts = found.len().min(1)..=found.len().min(limit);
                counts.rev().map(page).find(|page| fits(&whole(page.clone()), parameters))
            }
        }
    }

    fn compare(&self, Compare { key, relation, target }: &Compare) -> bool {
        let entry = self.entries().get(key);
        let number = |field: fn(&Entry) -> u64, given: &u64| is_related(*relation, &entry.map_or(0, field), given);
        match target {
            Target::Version(given) => number(|entry| entry.version, given),
            Target::CreateRevision(given) => number(|entry| entry.create_revision, given),
            Target::ModRevision(given) => number(|entry| entry.mod_revision, given),
            Target::Value(given) => entry.is_some_and(|entry| is_related(*relation, &entry.value, given)),
        }
    }
}

fn fits(result: &KvResult, parameters: &ServiceParameters) -> bool {
    result.encode().len() <= parameters.max_result_bytes
}

/// Refuses a branch that puts a key twice, or both puts and deletes it.
fn check_conflicts(operation: &Operation) -> Result<(), KvError> {
    let Operation::Transaction { success, failure, .. } = operation else { return Ok(()) };
    let has_conflict = |steps: &[Step]| {
        let mut put = BTreeSet::new();
        steps.iter().any(|step| matches!(step, Step::Put { key, .. } if !put.insert(key.clone())))
            || steps.iter().any(|step| matches!(step, Step::Delete { key } if put.contains(key)))
    };
    if has_conflict(success) || has_conflict(failure) { Err(KvError::DuplicateKey) } else { Ok(()) }
}
