//! Iterates over a range of keys, at an earlier revision or with pending changes, within a budget of work.

use crate::kv::entries::StoredEntry;
use crate::kv::state::State;
use crate::kv::{KeyRange, RangeEnd};
use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::iter::{empty, from_fn};
use std::ops::Bound;
use std::sync::Arc;

/// The work of finding an entry. A unit of work is one step in the index of keys.
const LOOKUP_WORK: u64 = 32;

/// The uncommitted changes of a command; `None` is a deletion.
pub(super) type Pending = BTreeMap<Arc<[u8]>, Option<StoredEntry>>;

/// The work that a command has done, and its limit. Scans end early once it is exceeded, so check it after each.
#[derive(Debug)]
pub(in crate::kv) struct Work {
    done: Cell<u64>,
    limit: u64,
}

impl Work {
    pub const fn new(limit: u64) -> Self {
        Self { done: Cell::new(0), limit }
    }

    /// Returns whether the work is still within the limit.
    pub fn add(&self, units: u64) -> bool {
        self.done.set(self.done().saturating_add(units));
        self.done() <= self.limit
    }

    pub const fn done(&self) -> u64 {
        self.done.get()
    }
}

/// A key that a scan found. Its entry is looked up only on demand, which makes counting cheap.
#[derive(Clone, Copy)]
pub(super) enum Found<'a> {
    Key(&'a [u8]),
    Entry(&'a StoredEntry),
}

/// The store as one action sees it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub state: &'a State,
    pub pending: &'a Pending,
    pub work: &'a Work,
}

type Overrides<'a> = Box<dyn Iterator<Item = (&'a [u8], Option<&'a StoredEntry>)> + 'a>;

impl<'a> View<'a> {
    pub fn entry(self, found: Found<'a>) -> Option<&'a StoredEntry> {
        match found {
            Found::Key(key) => self.work.add(LOOKUP_WORK).then(|| self.state.entries.get(key)).flatten(),
            Found::Entry(entry) => Some(entry),
        }
    }

    /// The keys of a range in ascending order, at a readable `revision`; 0 includes the pending changes.
    pub fn scan(self, keys: &'a KeyRange, revision: u64) -> Box<dyn Iterator<Item = Found<'a>> + 'a> {
        let Self { state, pending, work } = self;
        if keys.end == RangeEnd::Start {
            let changed = if revision == 0 {
                pending.get(&*keys.start).map(Option::as_ref)
            } else {
                state.history.overwritten(&keys.start, revision)
            };
            return Box::new(changed.unwrap_or_else(|| state.entries.get(&keys.start)).map(Found::Entry).into_iter());
        }
        let is_inside = move |key: &[u8]| keys.end.includes(&keys.start, key) && work.add(1);
        let overrides: Overrides<'a> = if revision == 0 {
            let changed = pending.range::<[u8], _>((Bound::Included(&*keys.start), Bound::Unbounded));
            Box::new(changed.map(|(key, entry)| (&**key, entry.as_ref())).take_while(move |(key, _)| is_inside(key)))
        } else if revision < state.revision {
            let changed = state.history.keys_from(&keys.start, revision).take_while(move |(key, _)| is_inside(key) && work.add(4));
            Box::new(changed.filter_map(|(key, entry)| Some((key, entry?))))
        } else {
            Box::new(empty())
        };
        Box::new(merge(state.entries.keys_from(&keys.start).take_while(move |key| is_inside(key)), overrides))
    }
}

/// Merges the current keys with the entries that replace or hide them.
fn merge<'a>(current: impl Iterator<Item = &'a [u8]>, overrides: Overrides<'a>) -> impl Iterator<Item = Found<'a>> {
    let (mut current, mut overrides) = (current.peekable(), overrides.peekable());
    let next = move || {
        let order = match (current.peek(), overrides.peek()) {
            (Some(key), Some((changed, _))) => key.cmp(changed),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        if order.is_lt() {
            return current.next().map(|key| Some(Found::Key(key)));
        }
        current.next_if(|_| order.is_eq());
        overrides.next().map(|(_, entry)| entry.map(Found::Entry))
    };
    from_fn(next).flatten()
}
