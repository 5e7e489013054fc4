//! Evaluates an operation against a read-only store, collecting its changes and enforcing the limits on its result and work.

use crate::kv::bounds::Bounds;
use crate::kv::changes::Change;
use crate::kv::entries::{Entries, Metadata, StoredEntry};
use crate::kv::formats::store_1::check::result_too_large;
use crate::kv::formats::store_1::result::{EMPTY_RANGE_BYTES, EMPTY_TRANSACTION_BYTES, STEP_BYTES, compare_and_swap_size};
use crate::kv::limits::Limits;
use crate::kv::table::{EntryRef, Table, merge_by_key};
use crate::kv::work::{Task, Work};
use crate::kv::{Compare, Entry, Expected, KvError, KvResult, Operation, RangeEnd, Step, StepResult, Target};
use pbft_message::Blob;

/// The pending changes of an operation. A key is in at most one of the two sets.
#[derive(Debug, Default)]
struct Changes {
    put: Entries,
    /// The deleted entries. Their values may be missing.
    deleted: Entries,
}

impl Changes {
    fn is_empty(&self) -> bool {
        self.put.len() == 0 && self.deleted.len() == 0
    }
}

/// An operation under evaluation. If its result turns out too large, the draft is dropped and the store is unchanged.
pub(in crate::kv) struct Draft<'a> {
    /// The store's entries.
    entries: &'a Table,
    limits: &'a Limits,
    work: &'a Work,
    /// The store's revision before the operation.
    base_revision: u64,
    /// The changes so far. Later steps see them as an overlay on `entries`. No-op deletions are not recorded.
    changes: Changes,
    max_result_bytes: usize,
    /// The part of `max_result_bytes` that is still unused.
    remaining: usize,
}

impl<'a> Draft<'a> {
    pub(in crate::kv) fn new(
        entries: &'a Table,
        limits: &'a Limits,
        work: &'a Work,
        revision: u64,
        max_result_bytes: usize,
    ) -> Self {
        Self {
            entries,
            limits,
            work,
            base_revision: revision,
            changes: Changes::default(),
            max_result_bytes,
            remaining: max_result_bytes,
        }
    }

    /// Evaluates an operation that has passed [`Limits::check`].
    pub(in crate::kv) fn run(&mut self, operation: &Operation) -> Result<KvResult, KvError> {
        match operation {
            Operation::Step(step) => {
                self.reserve(STEP_BYTES)?;
                Ok(KvResult::Step(self.step(step)?))
            }
            Operation::CompareAndSwap { key, expected, value } => self.compare_and_swap(key, expected, value),
            Operation::Transaction { compare, success, failure } => self.transaction(compare, success, failure),
        }
    }

    /// The changes: first the deletions, then the puts, each in the order of their keys.
    pub(in crate::kv) fn finish(self) -> Vec<Change> {
        let deleted = self.changes.deleted.iter().map(|entry| Change { key: entry.key().into(), entry: None });
        deleted.chain(self.changes.put.iter().map(|entry| Change { key: entry.key().into(), entry: Some(entry.clone()) })).collect()
    }

    /// The size of the result so far, in bytes.
    pub(in crate::kv) const fn used(&self) -> usize {
        self.max_result_bytes.saturating_sub(self.remaining)
    }

    fn revision(&self) -> u64 {
        if self.changes.is_empty() { self.base_revision } else { self.base_revision.saturating_add(1) }
    }

    fn find(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        if self.changes.deleted.get(key).is_some() {
            return None;
        }
        self.changes.put.get(key).map(EntryRef::InMemory).or_else(|| self.entries.get(key))
    }

    /// Finds an entry to compare, and charges for reading its value if `needs_value`.
    fn compared(&self, key: &[u8], needs_value: bool) -> Result<Option<EntryRef<'_>>, KvError> {
        let found = self.find(key);
        found.iter().filter(|_| needs_value).try_for_each(|entry| self.afford(entry.loading()))?;
        Ok(found)
    }

    /// Copies the entry at `key`. Fails before copying if the entry does not fit into the result.
    fn current(&self, key: &[u8]) -> Result<Option<Entry>, KvError> {
        self.afford(Task::Find(key.len()))?;
        let Some(found) = self.find(key) else { return Ok(None) };
        if found.encoded_len() > self.remaining {
            return Err(result_too_large(self.max_result_bytes));
        }
        self.afford(Task::Return(found.encoded_len()))?;
        self.copy(&found).map(Some)
    }

    fn copy(&self, entry: &EntryRef<'_>) -> Result<Entry, KvError> {
        self.afford(entry.loading())?;
        Ok(entry.to_entry())
    }

    fn afford(&self, task: Task) -> Result<(), KvError> {
        if self.work.afford(task) { Ok(()) } else { Err(KvError::out_of(self.work)) }
    }

    /// Reserves `bytes` of the result size limit.
    fn reserve(&mut self, bytes: usize) -> Result<(), KvError> {
        self.remaining = self.remaining.checked_sub(bytes).ok_or_else(|| result_too_large(self.max_result_bytes))?;
        Ok(())
    }

    fn compare_and_swap(&mut self, key: &Blob, expected: &Expected, value: &Blob) -> Result<KvResult, KvError> {
        self.afford(Task::Find(key.len()))?;
        let swapped = expected.holds(self.compared(key, matches!(expected, Expected::Value(_)))?);
        let current = if swapped { None } else { self.current(key)? };
        self.reserve(compare_and_swap_size(current.as_ref()))?;
        if swapped {
            self.put(key, value)?;
        }
        Ok(KvResult::CompareAndSwap { revision: self.revision(), swapped, current })
    }

    fn transaction(&mut self, compare: &[Compare], success: &[Step], failure: &[Step]) -> Result<KvResult, KvError> {
        self.reserve(EMPTY_TRANSACTION_BYTES)?;
        compare.iter().try_for_each(|compare| self.afford(Task::Find(compare.key.len())))?;
        let mut succeeded = true;
        for compare in compare {
            succeeded = succeeded && compare.holds(self.compared(&compare.key, matches!(compare.target, Target::Value(_)))?);
        }
        let steps = if succeeded { success } else { failure };
        let results = steps.iter().map(|step| self.step(step)).collect::<Result<Vec<_>, _>>()?;
        Ok(KvResult::Transaction { revision: self.revision(), succeeded, results })
    }

    fn step(&mut self, step: &Step) -> Result<StepResult, KvError> {
        let result = match step {
            Step::Put { key, value } => self.put(key, value)?,
            Step::Get { key } => StepResult::Get { revision: self.revision(), entry: self.current(key)? },
            Step::Delete { key } => self.delete(key)?,
            Step::Range { start, end, limit } => self.range(start, end, self.limits.range_entries(*limit))?,
        };
        self.reserve(result.size())?;
        Ok(result)
    }

    fn put(&mut self, key: &Blob, value: &Blob) -> Result<StepResult, KvError> {
        self.afford(Task::Put(key.len()))?;
        let revision = self.base_revision.saturating_add(1);
        let old = self.find(key);
        self.afford(Task::Replace(old.as_ref().map_or(0, EntryRef::value_len).saturating_sub(value.len())))?;
        let (previous, create_revision, version) = match old.map(|entry| entry.metadata()) {
            Some(entry) => (Some(entry.mod_revision), entry.create_revision, entry.version.saturating_add(1)),
            None => (None, revision, 1),
        };
        let (key, value) = (key.clone(), value.clone());
        let entry = Entry { key, value, create_revision, mod_revision: revision, version, lease: 0 };
        self.changes.put.put(StoredEntry::new(&entry));
        Ok(StepResult::Put { revision, previous })
    }

    fn delete(&mut self, key: &Blob) -> Result<StepResult, KvError> {
        self.afford(Task::Find(key.len()))?;
        self.afford(Task::Delete(key.len()))?;
        let found = self.find(key);
        self.afford(Task::Replace(found.as_ref().map_or(0, EntryRef::value_len)))?;
        let found = found.map(|entry| entry.load_metadata());
        let deleted = u64::from(found.is_some());
        if let Some(entry) = found {
            self.changes.deleted.put(entry);
        }
        Ok(StepResult::Delete { revision: self.revision(), deleted })
    }

    /// Reads entries until `end`, `limit` or the result size limit is reached. Fails if not even the first entry fits, because a
    /// paginating client would otherwise never advance.
    fn range(&self, start: &Blob, end: &RangeEnd, limit: usize) -> Result<StepResult, KvError> {
        let mut remaining = self.remaining.saturating_sub(EMPTY_RANGE_BYTES);
        let mut entries = Vec::new();
        let mut more = false;
        self.afford(Task::Find(start.len()))?;
        for entry in self.entries_in(&Bounds::new(start, end)) {
            let left = remaining.checked_sub(entry.encoded_len());
            let (Some(left), true) = (left, entries.len() < limit) else {
                more = true;
                break;
            };
            remaining = left;
            entries.push(entry);
        }
        self.afford(Task::Return(entries.iter().map(EntryRef::encoded_len).sum()))?;
        if more && entries.is_empty() {
            return Err(result_too_large(self.max_result_bytes));
        }
        let entries = entries.iter().map(|entry| self.copy(entry)).collect::<Result<_, _>>()?;
        Ok(StepResult::Range { revision: self.revision(), entries, more })
    }

    /// The entries of a range, with the pending changes applied. They are borrowed, because a transaction may run many
    /// ranges over many large entries. The iterator ends early if the work is exceeded.
    fn entries_in<'b>(&'b self, bounds: &Bounds<'_>) -> impl Iterator<Item = EntryRef<'b>> + use<'a, 'b> {
        let Changes { put, deleted } = &self.changes;
        let task = |entry: &EntryRef<'_>| if self.changes.is_empty() { Task::Read } else { Task::Find(entry.key().len()) };
        let is_affordable = move |entry: &EntryRef<'_>| self.work.afford(task(entry));
        let is_unchanged = |entry: &EntryRef<'_>| put.get(entry.key()).is_none() && deleted.get(entry.key()).is_none();
        let unchanged = self.entries.range(bounds, self.work).take_while(is_affordable).filter(is_unchanged);
        merge_by_key(unchanged, put.range(bounds).map(EntryRef::InMemory).take_while(is_affordable))
    }
}

impl Expected {
    fn holds(&self, current: Option<EntryRef<'_>>) -> bool {
        match self {
            Self::Absent => current.is_none(),
            Self::Value(value) => current.is_some_and(|entry| *entry.value() == **value),
            Self::ModRevision(revision) => current.map_or(0, |entry| entry.metadata().mod_revision) == *revision,
        }
    }
}

impl Compare {
    fn holds(&self, current: Option<EntryRef<'_>>) -> bool {
        let metadata: Metadata = current.as_ref().map(EntryRef::metadata).unwrap_or_default();
        let ordering = match &self.target {
            Target::Version(version) => metadata.version.cmp(version),
            Target::CreateRevision(revision) => metadata.create_revision.cmp(revision),
            Target::ModRevision(revision) => metadata.mod_revision.cmp(revision),
            Target::Value(value) => match current {
                Some(entry) => (*entry.value()).cmp(&**value),
                None => return false,
            },
        };
        self.relation.holds(ordering)
    }
}
