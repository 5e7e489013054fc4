//! Moves tables from newer runs into older ones, so that a lookup searches few runs and few pointers are out of date.
//!
//! Each run should be [`GROWTH`] times as large as the next newer one. A step restores part of that ratio by merging one table into
//! the older run. It takes the table that overlaps the fewest bytes there, so it rewrites about [`GROWTH`] tables at most.
//!
//! Removing a range of keys leaves tables full of marks, which every scan of that range has to pass. Such a table moves down whatever
//! the sizes of the runs, until its marks meet the pointers that they hide and both are dropped.

use super::merge::Merge;
use super::pointer::Pointer;
use super::run::{Member, Run, drop_needless_removals, scan_table, size_of};
use super::table::Table;
use crate::slots::Slots;
use crate::{ChunkStore, Error, Sizes};
use std::ops::Range;

const GROWTH: u64 = 8;

/// The index of the newest run from which a table should move into the next older one.
pub(super) fn due(runs: &[Run]) -> Option<usize> {
    let is_oversized = |newer: &Run, older: &Run| newer.size().saturating_mul(GROWTH) > older.size();
    runs.array_windows().position(|[newer, older]| is_oversized(newer, older) || dense_marks(newer, older).is_some())
}

/// Moves one table from the first of `runs` into the second. Either may become empty.
pub(super) fn step(runs: &mut [Run], tables: &mut Slots<Table>, sizes: &Sizes, store: &dyn ChunkStore) -> Result<(), Error> {
    let [newer, older, oldest @ ..] = runs else { return Ok(()) };
    let Some((index, moved)) = dense_marks(newer, older).or_else(|| cheapest(newer, older)) else { return Ok(()) };
    let range = with_small_neighbours(older, older.overlapping(&moved.table), sizes);
    let replaced = older.members().get(range.clone()).unwrap_or_default();

    let members = if replaced.is_empty() {
        // Keys that are written in ascending order always take this path, and are never rewritten.
        let mut member = moved.clone();
        member.table.run = older.number;
        tables.description_mut(member.slot).into_iter().for_each(|table| table.run = older.number);
        vec![member]
    } else {
        let upper = moved.table.load()?;
        let lower = replaced.iter().map(|member| member.table.load()).collect::<Result<Vec<_>, _>>()?;
        let merged = Merge::new([scan_table(&upper, &[]), Box::new(lower.iter().flat_map(|table| scan_table(table, &[])))]);
        let pointers = drop_needless_removals(merged, oldest)?;
        replaced.iter().chain([moved]).for_each(|member| tables.remove(member.slot));
        enrol(build(&pointers, older.number, oldest, sizes, store), tables)
    };
    older.splice(range, members);
    newer.splice(index..index.saturating_add(1), Vec::new());
    Ok(())
}

/// Writes ascending pointers to the tables of a run. Many marks that lie above one table of each `older` run get tables of their own,
/// because other keys in their table could keep them from moving down.
pub(super) fn build(mut pointers: &[Pointer], run: u64, older: &[Run], sizes: &Sizes, store: &dyn ChunkStore) -> Vec<Table> {
    let are_neighbouring_marks = |one: &Pointer, next: &Pointer| {
        let are_marks = one.record().is_none() && next.record().is_none();
        are_marks && older.iter().all(|run| run.first_reaching(one.key()) == run.first_reaching(next.key()))
    };
    let mut parts = Vec::new();
    let mut others = 0_usize;
    for group in pointers.chunk_by(are_neighbouring_marks) {
        if group.len() < sizes.min_dense_marks {
            others = others.saturating_add(group.len());
            continue;
        }
        parts.extend(pointers.split_off(..others));
        parts.extend(pointers.split_off(..group.len()));
        others = 0;
    }
    parts.push(pointers);
    parts.into_iter().flat_map(|part| Table::build_all(part, run, sizes, store)).collect()
}

/// Gives each new table a slot.
pub(super) fn enrol(new: Vec<Table>, tables: &mut Slots<Table>) -> Vec<Member> {
    new.into_iter().map(|table| Member { slot: tables.insert(table.clone()), table }).collect()
}

/// A member of `newer` that is mostly marks, with its index. Marks that are spread over many tables of `older` stay, because they slow
/// no scan much, and merging them would take long.
fn dense_marks<'a>(newer: &'a Run, older: &Run) -> Option<(usize, &'a Member)> {
    newer.mostly_marks().find(|(_, member)| older.overlapping(&member.table).len() as u64 <= GROWTH)
}

/// The member of `newer` that overlaps the fewest bytes of `older` for its size, with its index.
fn cheapest<'a>(newer: &'a Run, older: &Run) -> Option<(usize, &'a Member)> {
    newer.members().iter().enumerate().min_by_key(|(_, Member { table, .. })| {
        let overlap = size_of(older.members().get(older.overlapping(table)).unwrap_or_default());
        overlap.saturating_mul(1 << 10).checked_div(table.size as u64)
    })
}

/// Widens a range of members by a small table on each side. Removals shrink tables, and the remains would otherwise accumulate.
fn with_small_neighbours(run: &Run, range: Range<usize>, sizes: &Sizes) -> Range<usize> {
    let is_small = |index: &usize| run.members().get(*index).is_some_and(|member| member.table.size < sizes.table_bytes / 2);
    let start = range.start.checked_sub(1).filter(is_small).unwrap_or(range.start);
    start..range.end.saturating_add(is_small(&range.end).into())
}
