//! The store's size limits, and the checks of an operation that do not depend on the store's contents.

use super::refusal::Refusal;
use super::{Compare, Expected, KvError, Operation, RangeEnd, Step, Target};
use pbft_message::ServiceParameters;
use std::collections::BTreeSet;

/// The maximum number of comparisons in a transaction, and of steps in each of its branches.
pub const MAX_TRANSACTION_STEPS: usize = 1024;

/// The size of the largest request that etcd accepts by default.
const ETCD_REQUEST_BYTES: usize = 3 << 19;

/// The size limits derived from the genesis.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    pub(super) key_bytes: usize,
    value_bytes: usize,
    /// The limit on values in commands.
    pub(super) command_value_bytes: usize,
    range_entries: usize,
    pub(super) result_bytes: usize,
}

/// The error for a result larger than `maximum` bytes.
pub(super) fn result_too_large(maximum: usize) -> KvError {
    Refusal::ResultSize.above(maximum as u64).into()
}

/// The size limit of a value in a command.
pub fn max_command_value_bytes(parameters: &ServiceParameters) -> usize {
    Limits::new(parameters).command_value_bytes
}

impl Limits {
    pub(super) fn new(parameters: &ServiceParameters) -> Self {
        // A genesis with the default sizes accepts all that etcd does. Any other choice is kept.
        let sizes = |of: &ServiceParameters| (of.max_key_bytes, of.max_value_bytes, of.max_result_bytes);
        let is_default = sizes(parameters) == sizes(&ServiceParameters::default());
        Self {
            command_value_bytes: if is_default { ETCD_REQUEST_BYTES } else { parameters.max_value_bytes },
            key_bytes: parameters.max_key_bytes,
            value_bytes: parameters.max_value_bytes,
            range_entries: parameters.max_range_entries,
            result_bytes: parameters.max_result_bytes,
        }
    }

    /// Whether a client whose refused operations have cost `bytes` of results may still get large results in this batch.
    pub(super) const fn is_within_waste_budget(&self, bytes: usize) -> bool {
        bytes <= self.result_bytes
    }

    /// The maximum number of entries for a range with this requested limit.
    pub(super) fn range_entries(&self, limit: u64) -> usize {
        match usize::try_from(limit) {
            Ok(limit) if limit > 0 => limit.min(self.range_entries),
            _ => self.range_entries,
        }
    }

    pub(super) fn check(&self, operation: &Operation) -> Result<(), KvError> {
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
