//! Evaluates the actions of a command against a read-only state, and collects their results and changes.

mod import;
mod outcome;
mod plan;
mod range;
mod scan;
mod walk;

pub(super) use outcome::Outcome;
pub(super) use plan::{Planned, plan_at};
pub(super) use walk::Walk;

use super::changes::Change;
use super::entries::StoredEntry;
use super::state::State;
use super::table::{EntryRef, LeaseSize};
use super::work::{Task, Work, charged_key_bytes};
use super::{Action, ActionResult, Entry, KeyRange, LeaseId, Put, Range, RangeEnd, StoreError, Transaction};
use pbft_message::Blob;
use plan::plan;
use scan::{Pending, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An upper bound on the encoded size of an action's result without its entries.
pub(super) const ACTION_RESULT_BYTES: usize = 32;

/// A command under evaluation. If it fails, it is dropped and the store is unchanged.
pub(super) struct Evaluation<'a> {
    state: &'a State,
    work: &'a Work,
    /// The meter for deleting ranges.
    deletions: &'a Work,
    /// Whether later actions must see the changes, which `pending` then holds by key.
    is_transaction: bool,
    pending: Pending,
    /// The changes in the order in which they were made, which is the order of their events.
    changes: Vec<Change>,
    /// The size of each lease to which the command attaches keys, with those keys.
    attached: BTreeMap<LeaseId, LeaseSize>,
    /// The unused part of the result size limit.
    remaining: usize,
}

/// The results of a command's actions, and the changes to commit.
pub(super) type Evaluated = Result<(Vec<Outcome>, Vec<Change>), StoreError>;

impl<'a> Evaluation<'a> {
    pub const fn new(state: &'a State, work: &'a Work, remaining: usize) -> Self {
        Self {
            state,
            work,
            deletions: work,
            is_transaction: false,
            pending: Pending::new(),
            changes: Vec::new(),
            attached: BTreeMap::new(),
            remaining,
        }
    }

    /// Charges deletions to another meter.
    pub fn deleting_with(self, deletions: &'a Work) -> Self {
        Self { deletions, ..self }
    }

    pub fn action(mut self, action: &Action) -> Evaluated {
        if let Action::Range(range) = action {
            self.state.check_readable(range)?;
        }
        let result = self.run(action)?;
        Ok((vec![result], self.changes))
    }

    pub fn transaction(mut self, all: &[Transaction]) -> Evaluated {
        self.is_transaction = true;
        let planned = plan(self.view(), all, 0);
        self.work.check()?;
        self.check_plan(&planned)?;
        let mut results = Vec::with_capacity(planned.len());
        for step in planned {
            results.push(match step {
                Planned::Action(action) => self.run(action)?,
                Planned::Transaction { succeeded, actions } => {
                    self.reserve(ACTION_RESULT_BYTES)?;
                    Outcome::new(ActionResult::Transaction { succeeded, actions }, Vec::new())
                }
            });
            if results.last().is_some_and(Outcome::is_partial) {
                return Err(StoreError::ResultTooLarge);
            }
        }
        Ok((results, self.changes))
    }

    /// Finds the errors that the state before the transaction decides, in etcd's order: those of puts, then those of reads.
    fn check_plan(&self, planned: &[Planned<'_>]) -> Result<(), StoreError> {
        for step in planned {
            let Planned::Action(Action::Put(put)) = step else { continue };
            if put.value.is_none() || put.lease.is_none() {
                self.work.pay(Task::Find(put.key.len()))?;
                self.state.entries.get(&put.key).ok_or(StoreError::KeyNotFound)?;
            }
            self.check_lease(put)?;
        }
        planned.iter().try_for_each(|step| match step {
            Planned::Action(Action::Range(range)) => self.state.check_readable(range),
            _ => Ok(()),
        })
    }

    fn check_lease(&self, put: &Put) -> Result<(), StoreError> {
        let is_missing = put.lease.is_some_and(|id| id != 0 && self.state.leases.get(id).is_none());
        if is_missing { Err(StoreError::LeaseNotFound) } else { Ok(()) }
    }

    const fn view(&self) -> View<'_> {
        View { state: self.state, pending: &self.pending, work: self.work }
    }

    fn revision(&self) -> u64 {
        self.state.revision.saturating_add((!self.changes.is_empty()).into())
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), StoreError> {
        self.remaining = self.remaining.checked_sub(bytes).ok_or(StoreError::ResultTooLarge)?;
        Ok(())
    }

    fn run(&mut self, action: &Action) -> Result<Outcome, StoreError> {
        self.reserve(ACTION_RESULT_BYTES)?;
        let before = self.remaining;
        let outcome = match action {
            Action::Put(put) => self.put(put),
            Action::Delete { keys, previous } => self.delete(keys, *previous),
            Action::Range(range) => self.read(range),
            Action::Nested(_) => Err(StoreError::Malformed),
        };
        self.work.pay(Task::Return(before.saturating_sub(self.remaining))).and(outcome)
    }

    fn read(&mut self, range: &Range) -> Result<Outcome, StoreError> {
        let mut remaining = self.remaining;
        let (mut result, entries) = range::read(self.view(), range, &mut remaining);
        (self.remaining, result.revision) = (remaining, self.revision());
        // A client that pages would never advance.
        if result.is_partial && entries.is_empty() {
            return Err(StoreError::ResultTooLarge);
        }
        Ok(Outcome { result: ActionResult::Range(result), entries, keys_only: range.keys_only })
    }

    fn change(&mut self, key: Arc<[u8]>, entry: Option<StoredEntry>) -> Result<(), StoreError> {
        if self.is_transaction && self.pending.insert(key.clone(), entry.clone()).is_some() {
            return Err(StoreError::DuplicateKey);
        }
        self.changes.push(Change { key, entry });
        Ok(())
    }

    fn put(&mut self, put: &Put) -> Result<Outcome, StoreError> {
        self.work.pay(Task::Put(put.key.len()))?;
        self.check_lease(put)?;
        let stored = self.state.entries.get(&put.key);
        let old = stored.as_ref().map(EntryRef::metadata);
        let lease = put.lease.or_else(|| Some(old?.lease)).ok_or(StoreError::KeyNotFound)?;
        let value = put.value.clone().or_else(|| Some(self.keep_value(stored.as_ref()?))).ok_or(StoreError::KeyNotFound)?;
        // The request's own size pays for as much of the old value.
        self.work.pay(Task::Replace(stored.as_ref().map_or(0, EntryRef::value_len).saturating_sub(value.len())))?;
        if lease != 0 && old.is_none_or(|old| old.lease != lease) {
            self.attach(lease, &put.key)?;
        }
        let revision = self.state.revision.saturating_add(1);
        let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version.saturating_add(1)));
        let entry = Entry { key: put.key.clone(), value, create_revision, mod_revision: revision, version, lease };
        self.change(Arc::from(&*put.key), Some(StoredEntry::new(&entry)))?;
        let previous = stored.filter(|_| put.previous).map(|stored| report(&stored, &mut self.remaining, self.work)).transpose()?;
        Ok(Outcome::new(ActionResult::Put { revision, previous: None }, previous.into_iter().collect()))
    }

    /// Copies the value that a put keeps, unless that exceeds the limit on work and so dooms the command. The rest of the put goes
    /// on, because version 2 charges it too.
    fn keep_value(&self, old: &EntryRef<'_>) -> Blob {
        if self.work.afford(Task::Rewrite(old.value_len())) { old.value().into_owned().into() } else { Blob::default() }
    }

    fn attach(&mut self, lease: LeaseId, key: &[u8]) -> Result<(), StoreError> {
        let size = self.attached.entry(lease).or_insert_with(|| self.state.entries.lease_size(lease));
        size.add(key);
        self.state.check_lease_size(lease, *size)
    }

    fn delete(&mut self, keys: &KeyRange, with_previous: bool) -> Result<Outcome, StoreError> {
        let view = View { state: self.state, pending: &self.pending, work: self.deletions };
        let deletion = |key_length| match keys.end {
            // The command carries this key, so the limit on requests already bounds its bytes.
            RangeEnd::Start => Task::Delete(key_length),
            _ => Task::Delete(charged_key_bytes(1, key_length, self.state.rules())),
        };
        let affordable = view.scan(keys, 0).take_while(|found| view.work.afford(deletion(found.key_length())));
        let found: Vec<EntryRef<'_>> = affordable.filter_map(|found| view.entry(found)).collect();
        self.deletions.check()?;
        self.deletions.pay(Task::Replace(found.iter().map(EntryRef::value_len).sum()))?;
        let (mut deleted, mut previous) = (Vec::with_capacity(found.len()), Vec::new());
        for entry in &found {
            if self.pending.contains_key(entry.key()) {
                return Err(StoreError::DuplicateKey);
            }
            deleted.push(Arc::from(entry.key()));
            previous.extend(with_previous.then(|| report(entry, &mut self.remaining, self.work)).transpose()?);
        }
        let count = deleted.len() as u64;
        deleted.into_iter().try_for_each(|key| self.change(key, None))?;
        Ok(Outcome::new(ActionResult::Delete { revision: self.revision(), deleted: count, previous: Vec::new() }, previous))
    }
}

/// Reserves the space for an entry in the result, and reads it.
fn report(entry: &EntryRef<'_>, remaining: &mut usize, work: &Work) -> Result<StoredEntry, StoreError> {
    *remaining = remaining.checked_sub(entry.encoded_len()).ok_or(StoreError::ResultTooLarge)?;
    work.afford(entry.loading()).then(|| entry.load()).ok_or(StoreError::Busy)
}
