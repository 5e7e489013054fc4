//! Evaluates a read of a range: counting, filtering, sorting and paging.

use super::scan::{Found, View};
use crate::kv::entries::StoredEntry;
use crate::kv::table::EntryRef;
use crate::kv::work::Task;
use crate::kv::{Range, RangeResult, Sort, SortField};
use std::borrow::Cow;
use std::cmp::Reverse;

/// Reads a range, and returns the entries apart from the result. They take at most `remaining` bytes, which is reduced by their
/// size. `revision` is left 0.
pub(super) fn read(view: View<'_>, range: &Range, remaining: &mut usize) -> (RangeResult, Vec<StoredEntry>) {
    let mut entries = Vec::new();
    let scan = || view.scan(&range.keys, range.revision);
    let mut result = RangeResult { count: if range.offset == 0 { scan().count() as u64 } else { 0 }, ..RangeResult::default() };
    if range.count_only {
        return (result, entries);
    }
    let selected = scan().filter_map(|found: Found<'_>| view.entry(found)).filter(|entry| range.selects(entry));
    let ordered: Box<dyn Iterator<Item = EntryRef<'_>>> = match range.sort {
        Some(sort) => Box::new(sorted(view, selected, sort).into_iter()),
        None => Box::new(selected),
    };
    for stored in ordered.skip(usize::try_from(range.offset).unwrap_or(usize::MAX)) {
        let left = remaining.checked_sub(range.result_bytes(&stored));
        let is_at_limit = range.limit > 0 && entries.len() as u64 == range.limit;
        let Some(left) = left.filter(|_| !is_at_limit) else {
            (result.more, result.is_partial) = (true, !is_at_limit);
            break;
        };
        if !range.keys_only && !view.work.afford(stored.loading()) {
            break;
        }
        *remaining = left;
        entries.push(if range.keys_only { stored.load_metadata() } else { stored.load() });
    }
    (result, entries)
}

impl Range {
    /// Whether an entry is within the bounds on revisions.
    pub(in crate::kv) fn selects(&self, entry: &EntryRef<'_>) -> bool {
        let is_within = |(min, max): (u64, u64), revision: u64| (min..=max).contains(&revision);
        let entry = entry.metadata();
        is_within(self.mod_revisions, entry.mod_revision) && is_within(self.create_revisions, entry.create_revision)
    }

    /// The size of an entry in the result.
    pub(in crate::kv) fn result_bytes(&self, entry: &EntryRef<'_>) -> usize {
        entry.encoded_len().saturating_sub(if self.keys_only { entry.value_len() } else { 0 })
    }
}

/// Sorts entries that arrive in the order of their keys.
fn sorted<'a>(view: View<'_>, entries: impl Iterator<Item = EntryRef<'a>>, sort: Sort) -> Vec<EntryRef<'a>> {
    let is_affordable = |entry: &EntryRef<'_>| match sort.field {
        SortField::Value => view.work.afford(Task::Sort(entry.value_len())) && view.work.afford(Task::Load(0)),
        _ => view.work.afford(Task::Sort(0)),
    };
    let mut entries: Vec<_> = entries.take_while(is_affordable).collect();
    match (sort.field, sort.descending) {
        (SortField::Key, false) => {}
        (SortField::Key, true) => entries.reverse(),
        (field, false) => entries.sort_by_cached_key(|entry| sort_key(entry, field)),
        (field, true) => entries.sort_by_cached_key(|entry| Reverse(sort_key(entry, field))),
    }
    entries
}

/// The field as a number or as bytes. The other part is the same for all entries.
fn sort_key<'a>(entry: &EntryRef<'a>, field: SortField) -> (u64, Option<Cow<'a, [u8]>>) {
    let metadata = entry.metadata();
    match field {
        SortField::Key => (0, Some(entry.key().to_vec().into())),
        SortField::Version => (metadata.version, None),
        SortField::CreateRevision => (metadata.create_revision, None),
        SortField::ModRevision => (metadata.mod_revision, None),
        SortField::Value => (0, Some(entry.value())),
    }
}
