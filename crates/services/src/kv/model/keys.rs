//! The model's state, and the writes that commands and operations share.

use crate::kv::state::FIRST_REVISION;
use crate::kv::{Entry, Event, KeyRange, LeaseId, RangeEnd, Relation};
use pbft_message::Blob;
use std::collections::BTreeMap;

/// A reference implementation of the store: its keys at one revision, and the events of the last request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Model {
    /// The revision before `events`.
    base: u64,
    entries: BTreeMap<Blob, Entry>,
    pub(super) events: Vec<Event>,
}

impl Default for Model {
    fn default() -> Self {
        Self { base: FIRST_REVISION, entries: BTreeMap::new(), events: Vec::new() }
    }
}

impl Model {
    /// The current revision.
    pub fn revision(&self) -> u64 {
        self.base.saturating_add(u64::from(!self.events.is_empty()))
    }

    /// All entries, by key.
    pub const fn entries(&self) -> &BTreeMap<Blob, Entry> {
        &self.entries
    }

    /// The changes of the last request.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// The entries of a range.
    pub fn select(&self, KeyRange { start, end }: &KeyRange) -> Vec<Entry> {
        let is_inside = |key: &Blob| match end {
            RangeEnd::Start => key == start,
            RangeEnd::Prefix => key.starts_with(start),
            RangeEnd::Before(end) => start <= key && key < end,
            RangeEnd::Last => start <= key,
        };
        self.entries.values().filter(|entry| is_inside(&entry.key)).cloned().collect()
    }

    /// Deletes existing keys in one revision, as the end of a lease does.
    pub fn delete(&mut self, keys: impl IntoIterator<Item = Blob>) {
        self.begin();
        for key in keys {
            self.write(key, None);
        }
        self.finish();
    }

    /// Runs a request. If it fails, it changes nothing.
    pub(super) fn atomically<T, E>(&mut self, request: impl FnOnce(&mut Self) -> Result<T, E>) -> Result<T, E> {
        self.begin();
        let result = request(self);
        if result.is_err() {
            self.undo();
        }
        self.finish();
        result
    }

    /// Begins a request, which has no events yet.
    pub fn begin(&mut self) {
        self.base = self.revision();
        self.events.clear();
    }

    fn undo(&mut self) {
        while let Some(Event { key, previous, .. }) = self.events.pop() {
            self.replace(key, previous);
        }
    }

    fn finish(&mut self) {
        if let Some(last) = self.events.last_mut() {
            last.ends_revision = true;
        }
    }

    /// Writes a value, and returns the entry that it replaces.
    pub(super) fn put(&mut self, key: &Blob, value: &Blob, lease: LeaseId) -> Option<Entry> {
        let old = self.entries.get(key).cloned();
        let mod_revision = self.base.saturating_add(1);
        let create_revision = old.as_ref().map_or(mod_revision, |old| old.create_revision);
        let version = old.as_ref().map_or(0, |old| old.version).saturating_add(1);
        self.write(
            key.clone(),
            Some(Entry { key: key.clone(), value: value.clone(), create_revision, mod_revision, version, lease }),
        );
        old
    }

    pub(super) fn write(&mut self, key: Blob, entry: Option<Entry>) {
        let previous = self.replace(key.clone(), entry.clone());
        self.events.push(Event { revision: self.base.saturating_add(1), key, entry, previous, ends_revision: false });
    }

    fn replace(&mut self, key: Blob, entry: Option<Entry>) -> Option<Entry> {
        match entry {
            Some(entry) => self.entries.insert(key, entry),
            None => self.entries.remove(&key),
        }
    }
}

pub(super) fn is_related<T: Ord>(relation: Relation, found: &T, given: &T) -> bool {
    match relation {
        Relation::Equal => found == given,
        Relation::NotEqual => found != given,
        Relation::Greater => found > given,
        Relation::Less => found < given,
    }
}
