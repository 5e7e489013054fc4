//! Evaluates the actions of a command against a read-only state, and collects their results and changes.

mod plan;
mod range;
mod scan;

pub(super) use scan::Work;

use super::changes::Change;
use super::entries::StoredEntry;
use super::leases::MAX_LEASE_KEYS;
use super::state::State;
use super::{Action, ActionResult, Entry, KeyRange, LeaseId, Put, StoreError, Transaction};
use plan::{Planned, plan};
use scan::{Pending, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An upper bound on the encoded size of an action's result without its entries.
const ACTION_RESULT_BYTES: usize = 32;
/// The work of deleting a key, beyond finding it.
pub(super) const DELETE_WORK: u64 = 96;
/// Copying this many bytes is a unit of work.
const BYTES_PER_WORK: usize = 16;

/// A command under evaluation. If it fails, it is dropped and the store is unchanged.
pub(super) struct Evaluation<'a> {
    state: &'a State,
    work: &'a Work,
    pending: Pending,
    /// The changes in the order in which they were made, which is the order of their events.
    changes: Vec<Change>,
    /// The number of keys that the command attaches to each lease.
    attached: BTreeMap<LeaseId, usize>,
    /// The unused part of the result size limit.
    remaining: usize,
}

/// The results of a command's actions, and the changes to commit.
pub(super) type Evaluated = Result<(Vec<ActionResult>, Vec<Change>), StoreError>;

impl<'a> Evaluation<'a> {
    pub const fn new(state: &'a State, work: &'a Work, remaining: usize) -> Self {
        Self { state, work, pending: Pending::new(), changes: Vec::new(), attached: BTreeMap::new(), remaining }
    }

    pub fn action(mut self, action: &Action) -> Evaluated {
        if let Action::Range(range) = action {
            self.state.check_readable(range.revision)?;
        }
        let result = self.run(action)?;
        Ok((vec![result], self.changes))
    }

    pub fn transaction(mut self, all: &[Transaction]) -> Evaluated {
        let planned = plan(self.view(), all);
        self.check_work()?;
        self.check_plan(&planned)?;
        let mut results = Vec::with_capacity(planned.len());
        for step in planned {
            results.push(match step {
                Planned::Action(action) => self.run(action)?,
                Planned::Transaction { succeeded, actions } => {
                    self.reserve(ACTION_RESULT_BYTES)?;
                    ActionResult::Transaction { succeeded, actions }
                }
            });
            if matches!(results.last(), Some(ActionResult::Range(range)) if range.is_partial) {
                return Err(StoreError::ResultTooLarge);
            }
        }
        Ok((results, self.changes))
    }

    /// Finds the errors that the state before the transaction decides, in etcd's order: those of puts, then those of reads.
    fn check_plan(&self, planned: &[Planned<'_>]) -> Result<(), StoreError> {
        for step in planned {
            let Planned::Action(Action::Put(put)) = step else { continue };
            if (put.value.is_none() || put.lease.is_none()) && self.state.entries.get(&put.key).is_none() {
                return Err(StoreError::KeyNotFound);
            }
            self.check_lease(put)?;
        }
        planned.iter().try_for_each(|step| match step {
            Planned::Action(Action::Range(range)) => self.state.check_readable(range.revision),
            _ => Ok(()),
        })
    }

    fn check_lease(&self, put: &Put) -> Result<(), StoreError> {
        let is_missing = put.lease.is_some_and(|id| id != 0 && self.state.leases.get(id).is_none());
        if is_missing { Err(StoreError::LeaseNotFound) } else { Ok(()) }
    }

    fn check_work(&self) -> Result<(), StoreError> {
        if self.work.add(0) { Ok(()) } else { Err(StoreError::Busy) }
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

    fn run(&mut self, action: &Action) -> Result<ActionResult, StoreError> {
        self.reserve(ACTION_RESULT_BYTES)?;
        let before = self.remaining;
        let result = match action {
            Action::Put(put) => self.put(put),
            Action::Delete { keys, previous } => self.delete(keys, *previous),
            Action::Range(range) => {
                let mut remaining = before;
                let mut result = range::read(self.view(), range, &mut remaining);
                (self.remaining, result.revision) = (remaining, self.revision());
                // A client that pages would never advance.
                let is_stuck = result.is_partial && result.entries.is_empty();
                if is_stuck { Err(StoreError::ResultTooLarge) } else { Ok(ActionResult::Range(result)) }
            }
            Action::Nested(_) => Err(StoreError::Malformed),
        };
        self.work.add((before.saturating_sub(self.remaining) / BYTES_PER_WORK) as u64);
        self.check_work().and(result)
    }

    /// Copies an entry into the result.
    fn report(&mut self, entry: &StoredEntry) -> Result<Entry, StoreError> {
        self.reserve(entry.encoding().len())?;
        Ok(range::copy(entry, false))
    }

    fn change(&mut self, key: Arc<[u8]>, entry: Option<StoredEntry>) -> Result<(), StoreError> {
        if self.pending.insert(key.clone(), entry.clone()).is_some() {
            return Err(StoreError::DuplicateKey);
        }
        self.changes.push(Change { key, entry });
        Ok(())
    }

    fn put(&mut self, put: &Put) -> Result<ActionResult, StoreError> {
        self.check_lease(put)?;
        let stored = self.state.entries.get(&put.key);
        let old = stored.map(StoredEntry::view);
        let value = put.value.clone().or_else(|| Some(old?.value.into())).ok_or(StoreError::KeyNotFound)?;
        let lease = put.lease.or_else(|| Some(old?.lease)).ok_or(StoreError::KeyNotFound)?;
        if put.value.is_none() {
            // The request did not pay for these bytes.
            self.work.add((value.len() / BYTES_PER_WORK) as u64);
        }
        if lease != 0 && old.is_none_or(|old| old.lease != lease) {
            self.attach(lease)?;
        }
        let revision = self.state.revision.saturating_add(1);
        let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version.saturating_add(1)));
        let entry = Entry { key: put.key.clone(), value, create_revision, mod_revision: revision, version, lease };
        self.change(Arc::from(&*put.key), Some(StoredEntry::new(&entry)))?;
        let previous = stored.filter(|_| put.previous).map(|stored| self.report(stored)).transpose()?;
        Ok(ActionResult::Put { revision, previous })
    }

    fn attach(&mut self, lease: LeaseId) -> Result<(), StoreError> {
        let attached = self.attached.entry(lease).or_default();
        *attached = attached.saturating_add(1);
        let fits = self.state.leases.key_count(lease).saturating_add(*attached) <= MAX_LEASE_KEYS;
        if fits { Ok(()) } else { Err(StoreError::too_large("the number of keys of one lease", MAX_LEASE_KEYS)) }
    }

    fn delete(&mut self, keys: &KeyRange, with_previous: bool) -> Result<ActionResult, StoreError> {
        let view = self.view();
        let found = view.scan(keys, 0).take_while(|_| view.work.add(DELETE_WORK)).filter_map(|found| view.entry(found));
        let found: Vec<StoredEntry> = found.cloned().collect();
        self.check_work()?;
        let mut previous = Vec::new();
        for entry in &found {
            self.change(entry.key().into(), None)?;
            previous.extend(with_previous.then(|| self.report(entry)).transpose()?);
        }
        Ok(ActionResult::Delete { revision: self.revision(), deleted: found.len() as u64, previous })
    }
}
