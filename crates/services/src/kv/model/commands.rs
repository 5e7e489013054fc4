//! The model of actions and transactions.

use super::keys::{Model, is_related};
use crate::kv::{
    Action, ActionResult, Command, Condition, Entry, LeaseId, Operand, Put, Range, RangeResult, Response, ResponseBody, Sort,
    SortField, StoreError, Transaction,
};
use pbft_message::Blob;
use std::cmp::Reverse;

/// The leases and the history of a store, which the model of its current keys lacks.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// Whether a lease exists.
    pub has_lease: &'a dyn Fn(LeaseId) -> bool,
    /// The entries of a range at its earlier revision.
    pub earlier: &'a dyn Fn(&Range) -> Result<Vec<Entry>, StoreError>,
}

impl Surroundings<'_> {
    /// A store without leases, whose history is unknown.
    pub const NONE: Self = Self { has_lease: &|_| false, earlier: &|_| Err(StoreError::Unsupported) };
}

/// The transactions of a command, each with whether its conditions hold.
type Decided<'a> = [(&'a Transaction, bool)];

impl Model {
    /// Runs an action or a transaction. The error is [`StoreError::Unsupported`] for a command or an option that the model lacks.
    pub fn apply(&mut self, command: &Command, surroundings: Surroundings<'_>) -> Result<Response, StoreError> {
        self.atomically(|model| {
            let results = match command {
                Command::Action(action) => model.act(action, &[], surroundings)?,
                Command::Transaction(all) => {
                    // All conditions see the state before the first write.
                    let decide = |one| (one, model.all_hold(one));
                    let decided: Vec<(&Transaction, bool)> = all.iter().map(decide).collect();
                    model.act(&Action::Nested(0), &decided, surroundings)?
                }
                _ => return Err(StoreError::Unsupported),
            };
            Ok(Response { revision: model.revision(), body: ResponseBody::Actions(results) })
        })
    }

    fn all_hold(&self, transaction: &Transaction) -> bool {
        transaction.conditions.iter().all(|condition| self.holds(condition))
    }

    fn holds(&self, Condition { keys, relation, operand }: &Condition) -> bool {
        let number = |found: u64, given: &i64| is_related(*relation, &found.cast_signed(), given);
        let satisfies = |entry: &Entry| match operand {
            Operand::Version(given) => number(entry.version, given),
            Operand::CreateRevision(given) => number(entry.create_revision, given),
            Operand::ModRevision(given) => number(entry.mod_revision, given),
            Operand::Lease(given) => number(entry.lease, given),
            Operand::Value(given) => is_related(*relation, &entry.value, given),
        };
        let entries = self.select(keys);
        if entries.is_empty() {
            return !matches!(operand, Operand::Value(_)) && satisfies(&Entry::default());
        }
        entries.iter().all(satisfies)
    }

    fn act(&mut self, action: &Action, all: &Decided<'_>, surroundings: Surroundings<'_>) -> Result<Vec<ActionResult>, StoreError> {
        let result = match action {
            Action::Range(range) => ActionResult::Range(self.read(range, surroundings)?),
            Action::Put(put) => self.put_with_options(put, surroundings)?,
            Action::Delete { keys, previous } => {
                let entries = self.select(keys);
                for entry in &entries {
                    self.write(entry.key.clone(), None);
                }
                let deleted = entries.len() as u64;
                ActionResult::Delete { revision: self.revision(), deleted, previous: if *previous { entries } else { Vec::new() } }
            }
            Action::Nested(index) => {
                let &(transaction, succeeded) = all.get(*index as usize).ok_or(StoreError::Malformed)?;
                let branch = if succeeded { &transaction.success } else { &transaction.failure };
                let mut results = vec![ActionResult::Transaction { succeeded, actions: branch.len() as u32 }];
                for action in branch {
                    results.extend(self.act(action, all, surroundings)?);
                }
                return Ok(results);
            }
        };
        Ok(vec![result])
    }

    fn put_with_options(&mut self, put: &Put, surroundings: Surroundings<'_>) -> Result<ActionResult, StoreError> {
        let old = self.entries().get(&put.key);
        let lease = put.lease.or(old.map(|old| old.lease)).ok_or(StoreError::KeyNotFound)?;
        let value = put.value.clone().or(old.map(|old| old.value.clone())).ok_or(StoreError::KeyNotFound)?;
        if put.lease.is_some_and(|id| id != 0 && !(surroundings.has_lease)(id)) {
            return Err(StoreError::LeaseNotFound);
        }
        let previous = self.put(&put.key, &value, lease).filter(|_| put.previous);
        Ok(ActionResult::Put { revision: self.revision(), previous })
    }

    fn read(&self, range: &Range, surroundings: Surroundings<'_>) -> Result<RangeResult, StoreError> {
        let Range { revision, limit, sort, keys_only, create_revisions, .. } = *range;
        if *range != (Range { revision, limit, sort, keys_only, create_revisions, ..Range::new(range.keys.clone()) }) {
            return Err(StoreError::Unsupported);
        }
        let mut entries = if revision == 0 { self.select(&range.keys) } else { (surroundings.earlier)(range)? };
        let count = entries.len() as u64;
        entries.retain(|entry| (create_revisions.0..=create_revisions.1).contains(&entry.create_revision));
        match sort {
            None => {}
            Some(Sort { field: SortField::CreateRevision, descending: true }) => {
                entries.sort_by_key(|entry| Reverse(entry.create_revision));
            }
            Some(_) => return Err(StoreError::Unsupported),
        }
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        let more = entries.len() > limit;
        entries.truncate(limit);
        for entry in entries.iter_mut().filter(|_| keys_only) {
            entry.value = Blob::default();
        }
        Ok(RangeResult { revision: self.revision(), entries, count, more, is_partial: false })
    }
}
