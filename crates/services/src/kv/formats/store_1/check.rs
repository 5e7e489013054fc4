//! The checks of an operation that do not depend on the store's contents.

use super::operation::{Compare, Expected, Operation, Step, Target};
use super::result::KvError;
use crate::kv::RangeEnd;
use crate::kv::limits::Limits;
use crate::kv::refusal::Refusal;
use std::collections::BTreeSet;

/// The maximum number of comparisons in a transaction, and of steps in each of its branches.
pub const MAX_TRANSACTION_STEPS: usize = 1024;

/// The error for a result larger than `maximum` bytes.
pub(in crate::kv) fn result_too_large(maximum: usize) -> KvError {
    Refusal::ResultSize.above(maximum as u64).into()
}

impl Limits {
    /// Whether a client whose refused operations have cost `bytes` of results may still get large results in this batch.
    pub(in crate::kv) const fn is_within_waste_budget(&self, bytes: usize) -> bool {
        bytes <= self.result_bytes
    }

    /// The maximum number of entries for a range with this requested limit.
    pub(in crate::kv) fn range_entries(&self, limit: u64) -> usize {
        match usize::try_from(limit) {
            Ok(limit) if limit > 0 => limit.min(self.range_entries),
            _ => self.range_entries,
        }
    }

    pub(in crate::kv) fn check(&self, operation: &Operation) -> Result<(), KvError> {
        match operation {
            Operation::Step(step) => self.check_step(step),
            Operation::CompareAndSwap { key, expected, value } => {
                self.check_key(key)?;
                if let Expected::Value(expected) = expected {
                    self.check_value(expected)?;
                }
                self.check_value(value)
            }
            Operation::Transaction { compare, success, failure } => {
                Refusal::Comparisons.check(compare.len(), MAX_TRANSACTION_STEPS)?;
                compare.iter().try_for_each(|compare| self.check_compare(compare))?;
                self.check_branch(success)?;
                self.check_branch(failure)
            }
        }
    }

    /// Checks one branch of a transaction. Both branches are always checked, so that a refusal does not depend on the store's
    /// contents.
    fn check_branch(&self, steps: &[Step]) -> Result<(), KvError> {
        Refusal::BranchSteps.check(steps.len(), MAX_TRANSACTION_STEPS)?;
        steps.iter().try_for_each(|step| self.check_step(step))?;
        let mut put = BTreeSet::new();
        for step in steps {
            if let Step::Put { key, .. } = step
                && !put.insert(key)
            {
                return Err(KvError::DuplicateKey);
            }
        }
        let deletes_a_put = |step: &Step| matches!(step, Step::Delete { key } if put.contains(key));
        if steps.iter().any(deletes_a_put) { Err(KvError::DuplicateKey) } else { Ok(()) }
    }

    fn check_step(&self, step: &Step) -> Result<(), KvError> {
        match step {
            Step::Put { key, value } => {
                self.check_key(key)?;
                self.check_value(value)
            }
            Step::Get { key } | Step::Delete { key } => self.check_key(key),
            Step::Range { start, end, .. } => {
                self.check_key_size(start)?;
                match end {
                    RangeEnd::Before(end) => self.check_key_size(end),
                    RangeEnd::Start | RangeEnd::Prefix | RangeEnd::Last => Ok(()),
                }
            }
        }
    }

    fn check_compare(&self, compare: &Compare) -> Result<(), KvError> {
        self.check_key(&compare.key)?;
        match &compare.target {
            Target::Value(value) => self.check_value(value),
            Target::Version(_) | Target::CreateRevision(_) | Target::ModRevision(_) => Ok(()),
        }
    }

    fn check_key(&self, key: &[u8]) -> Result<(), KvError> {
        if key.is_empty() {
            return Err(KvError::EmptyKey);
        }
        self.check_key_size(key)
    }

    fn check_key_size(&self, key: &[u8]) -> Result<(), KvError> {
        Refusal::KeyLength.check(key.len(), self.key_bytes)?;
        Ok(())
    }

    fn check_value(&self, value: &[u8]) -> Result<(), KvError> {
        Refusal::ValueLength.check(value.len(), self.value_bytes)?;
        Ok(())
    }
}
