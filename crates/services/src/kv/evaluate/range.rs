//! Evaluates a read of a range: counting, filtering, sorting and paging.

use super::scan::{Found, View};
use crate::kv::entries::StoredEntry;
use crate::kv::{Entry, Range, RangeResult, Sort, SortField};
use pbft_message::Blob;
use std::cmp::Ordering;

/// The work of sorting, per entry. Sorting by value also costs a unit per this many bytes.
const SORT_WORK: u64 = 32;

/// Reads a range. The entries take at most `remaining` bytes, which is reduced by their size. `revision` is left 0.
pub(super) fn read(view: View<'_>, range: &Range, remaining: &mut usize) -> RangeResult {
    let scan = || view.scan(&range.keys, range.revision);
    let mut result = RangeResult { count: if range.offset == 0 { scan().count() as u64 } else { 0 }, ..RangeResult::default() };
    if range.count_only {
        return result;
    }
    let is_within = |(min, max): (u64, u64), revision: u64| (min..=max).contains(&revision);
    let selected = scan().filter_map(|found: Found<'_>| view.entry(found)).filter(|entry| {
        let entry = entry.view();
        is_within(range.mod_revisions, entry.mod_revision) && is_within(range.create_revisions, entry.create_revision)
    });
    let ordered: Box<dyn Iterator<Item = &StoredEntry>> = match range.sort {
        Some(sort) => Box::new(sorted(view, selected, sort).into_iter()),
        None => Box::new(selected),
    };
    for stored in ordered.skip(usize::try_from(range.offset).unwrap_or(usize::MAX)) {
        let omitted = if range.keys_only { stored.view().value.len() } else { 0 };
        let left = remaining.checked_sub(stored.encoding().len().saturating_sub(omitted));
        let is_at_limit = range.limit > 0 && result.entries.len() as u64 == range.limit;
        let Some(left) = left.filter(|_| !is_at_limit) else {
            (result.more, result.is_partial) = (true, !is_at_limit);
            break;
        };
        *remaining = left;
        result.entries.push(copy(stored, range.keys_only));
    }
    result
}

fn sorted<'a>(view: View<'_>, entries: impl Iterator<Item = &'a StoredEntry>, sort: Sort) -> Vec<&'a StoredEntry> {
    let compared_bytes = |entry: &StoredEntry| if sort.field == SortField::Value { entry.view().value.len() as u64 } else { 0 };
    let is_affordable = |entry: &&StoredEntry| view.work.add(SORT_WORK.saturating_add(compared_bytes(entry) / SORT_WORK));
    let mut entries: Vec<_> = entries.take_while(is_affordable).collect();
    entries.sort_by(|one, other| if sort.descending { compare(other, one, sort.field) } else { compare(one, other, sort.field) });
    entries
}

fn compare(one: &StoredEntry, other: &StoredEntry, field: SortField) -> Ordering {
    let (left, right) = (one.view(), other.view());
    match field {
        SortField::Key => one.cmp(other),
        SortField::Version => left.version.cmp(&right.version),
        SortField::CreateRevision => left.create_revision.cmp(&right.create_revision),
        SortField::ModRevision => left.mod_revision.cmp(&right.mod_revision),
        SortField::Value => left.value.cmp(right.value),
    }
}

pub(super) fn copy(stored: &StoredEntry, without_value: bool) -> Entry {
    let entry = stored.view();
    Entry {
        key: stored.key().into(),
        value: if without_value { Blob::default() } else { entry.value.into() },
        create_revision: entry.create_revision,
        mod_revision: entry.mod_revision,
        version: entry.version,
        lease: entry.lease,
    }
}
