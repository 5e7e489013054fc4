//! A run: tables whose ranges of keys do not overlap.

use super::filter::Probe;
use super::merge::Source;
use super::pointer::Pointer;
use super::table::Table;
use crate::Error;
use pbft_invariant::deduct;
use std::iter::once;
use std::ops::Range;

/// A table and its slot.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub slot: u32,
    pub table: Table,
}

#[derive(Debug)]
pub(super) struct Run {
    pub number: u64,
    /// In the order of their keys.
    members: Vec<Member>,
    size: u64,
    /// The indices of the members that are mostly marks.
    marking: Vec<usize>,
}

impl Run {
    pub fn new(number: u64, members: Vec<Member>) -> Self {
        Self { number, size: size_of(&members), marking: marking(&members), members }
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The members that are mostly marks of removals, with their indices.
    pub fn mostly_marks(&self) -> impl Iterator<Item = (usize, &Member)> {
        self.marking.iter().filter_map(|index| Some((*index, self.members.get(*index)?)))
    }

    /// Replaces a range of members, and returns them.
    pub fn splice(&mut self, range: Range<usize>, members: Vec<Member>) -> Vec<Member> {
        self.size = self.size.saturating_add(size_of(&members));
        let removed: Vec<Member> = self.members.splice(range, members).collect();
        deduct(&mut self.size, size_of(&removed));
        self.marking = marking(&self.members);
        removed
    }

    pub fn get(&self, key: &[u8], probe: Probe) -> Result<Option<Pointer>, Error> {
        let holder = self.members.get(self.first_reaching(key)).filter(|member| *member.table.first_key <= *key);
        holder.map_or(Ok(None), |member| member.table.get(key, probe))
    }

    /// The pointers from `start` on.
    pub fn scan(&self, start: &[u8]) -> Source<'_> {
        let mut tables = self.members.iter().skip(self.first_reaching(start)).map(|member| &member.table);
        let first = tables.next().map(|table| scan_table(table, start));
        Box::new(first.into_iter().chain(tables.map(|table| scan_table(table, &[]))).flatten())
    }

    /// The members whose keys overlap those of a table. If there are none, the empty range is where the table belongs.
    pub fn overlapping(&self, table: &Table) -> Range<usize> {
        self.first_reaching(&table.first_key)..self.members.partition_point(|member| member.table.first_key <= table.last_key)
    }

    /// The index of the first member whose last key is at least `key`.
    pub fn first_reaching(&self, key: &[u8]) -> usize {
        self.members.partition_point(|member| *member.table.last_key < *key)
    }
}

pub(super) fn scan_table<'a>(table: &'a Table, start: &[u8]) -> Source<'a> {
    match table.scan(start) {
        Ok(cursor) => Box::new(cursor),
        Err(error) => Box::new(once(Err(error))),
    }
}

pub(super) fn size_of(members: &[Member]) -> u64 {
    members.iter().map(|member| member.table.size as u64).sum()
}

fn marking(members: &[Member]) -> Vec<usize> {
    members.iter().enumerate().filter(|(_, member)| member.table.is_mostly_marks).map(|(index, _)| index).collect()
}

/// The newest pointer for a key in runs that are ordered from new to old.
pub(super) fn find(runs: &[Run], key: &[u8]) -> Result<Option<Pointer>, Error> {
    let probe = Probe::new(key);
    runs.iter().find_map(|run| run.get(key, probe).transpose()).transpose()
}

/// Drops the removals that hide no value in the `older` runs. The oldest run therefore never holds a removal.
pub(super) fn drop_needless_removals(
    pointers: impl Iterator<Item = Result<Pointer, Error>>,
    older: &[Run],
) -> Result<Vec<Pointer>, Error> {
    let mut kept = Vec::new();
    for pointer in pointers {
        let pointer = pointer?;
        if pointer.record().is_some() || find(older, pointer.key())?.is_some_and(|hidden| hidden.record().is_some()) {
            kept.push(pointer);
        }
    }
    Ok(kept)
}
