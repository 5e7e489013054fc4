//! Iterates over a range of keys, at an earlier revision or with pending changes, within a limit of work.

use crate::kv::bounds::Bounds;
use crate::kv::entries::StoredEntry;
use crate::kv::state::State;
use crate::kv::table::EntryRef;
use crate::kv::work::{Task, Work};
use crate::kv::{KeyRange, RangeEnd};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::iter::{empty, from_fn};
use std::sync::Arc;

/// The uncommitted changes of a command; `None` is a deletion.
pub(super) type Pending = BTreeMap<Arc<[u8]>, Option<StoredEntry>>;

/// An entry that a scan found. Reading it is charged separately, which makes counting cheap.
pub(super) struct Found<'a> {
    entry: EntryRef<'a>,
    /// Whether finding the entry has paid for reading it.
    is_paid: bool,
}

impl<'a> Found<'a> {
    const fn paid(entry: EntryRef<'a>) -> Self {
        Self { entry, is_paid: true }
    }

    pub fn key_length(&self) -> usize {
        self.entry.key().len()
    }
}

/// The store as one action sees it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub state: &'a State,
    pub pending: &'a Pending,
    pub work: &'a Work,
}

/// Keys in ascending order. Each has `None` if its current entry applies, and otherwise the entry or the absence that replaces it.
type Overrides<'a> = Box<dyn Iterator<Item = (&'a [u8], Option<Option<EntryRef<'a>>>)> + 'a>;

impl<'a> View<'a> {
    pub fn entry(self, found: Found<'a>) -> Option<EntryRef<'a>> {
        (found.is_paid || self.work.afford(Task::Read)).then_some(found.entry)
    }

    /// The keys of a range in ascending order, at a readable `revision`; 0 includes the pending changes.
    pub fn scan(self, keys: &'a KeyRange, revision: u64) -> Box<dyn Iterator<Item = Found<'a>> + 'a> {
        let Self { state, pending, work } = self;
        let end_length = if let RangeEnd::Before(end) = &keys.end { end.len() } else { 0 };
        if !work.afford(Task::Find(keys.start.len().saturating_add(end_length))) {
            return Box::new(empty());
        }
        if keys.end == RangeEnd::Start {
            let entry = match (revision, pending.get(&*keys.start)) {
                (0, Some(changed)) => changed.as_ref().map(EntryRef::InMemory),
                (0, None) => state.entries.get(&keys.start),
                _ => state.entry_at(&keys.start, revision),
            };
            return Box::new(entry.map(Found::paid).into_iter());
        }
        let bounds = Bounds::new(&keys.start, &keys.end);
        // Most scans have nothing to merge, and each layer of iterators costs time for every key.
        if let Some(map) = state.entries.only_map().filter(|_| revision == 0 && pending.is_empty()) {
            let affordable = map.range(&bounds, work).take_while(|_| work.afford(Task::Step));
            return Box::new(affordable.map(|entry| Found { entry: EntryRef::InMap(entry), is_paid: false }));
        }
        let overrides: Overrides<'a> = if revision == 0 {
            let changed = pending.range::<[u8], _>(bounds.as_range());
            Box::new(
                changed
                    .map(|(key, entry)| (&**key, Some(entry.as_ref().map(EntryRef::InMemory))))
                    .take_while(|_| work.afford(Task::Step)),
            )
        } else if revision < state.revision {
            let changed = state.history.range(&bounds, revision);
            let affordable = changed.take_while(|_| work.afford(Task::Step) && work.afford(Task::Resolve));
            // Version 2 searches ahead for the next changed key, so even a short page may pay for the whole range.
            Box::new(affordable.filter(|(_, entry)| entry.is_some() || state.rules().scans_history_lazily))
        } else {
            Box::new(empty())
        };
        Box::new(merge(state.entries.range(&bounds, work).take_while(|_| work.afford(Task::Step)), overrides, work))
    }
}

/// Merges the current entries with those that replace or hide them.
fn merge<'a>(
    current: impl Iterator<Item = EntryRef<'a>>,
    overrides: Overrides<'a>,
    work: &'a Work,
) -> impl Iterator<Item = Found<'a>> {
    let (mut current, mut overrides) = (current.peekable(), overrides.peekable());
    let next = move || {
        let order = match (current.peek(), overrides.peek()) {
            (Some(entry), Some((changed, _))) => {
                work.afford(Task::CompareKeys(entry.key().len().min(changed.len()))).then(|| entry.key().cmp(changed))?
            }
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let unchanged = current.next_if(|_| order.is_le()).map(|entry| Found { entry, is_paid: false });
        let replacement = if order.is_lt() { None } else { overrides.next()?.1 };
        Some(replacement.map_or(unchanged, |entry| entry.map(Found::paid)))
    };
    from_fn(next).flatten()
}
