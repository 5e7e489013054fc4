//! A run: tables whose ranges of keys do not overlap.

use super::filter::Probe;
use super::merge::Source;
use super::pointer::Pointer;
use super::table::Table;
use crate::Error;
use crate::key_prefix::key_prefix;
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
    /// The prefix of each member's last key. A search of these touches much less memory than one of the members.
    last_prefixes: Vec<u128>,
    size: u64,
    /// The indices of the members that are mostly marks.
    marking: Vec<usize>,
}

impl Run {
    pub fn new(number: u64, members: Vec<Member>) -> Self {
        let last_prefixes = members.iter().map(last_prefix).collect();
        Self { number, last_prefixes, size: size_of(&members), marking: marking(&members), members }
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
        self.last_prefixes.splice(range.clone(), members.iter().map(last_prefix));
        let removed: Vec<Member> = self.members.splice(range, members).collect();
        deduct(&mut self.size, size_of(&removed));
        self.marking = marking(&self.members);
        removed
    }

    /// The table whose range has the key.
    fn table_for(&self, key: &[u8]) -> Option<&Table> {
        self.members.get(self.first_reaching(key)).map(|member| &member.table).filter(|table| *table.first_key <= *key)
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
        let prefix = key_prefix(key);
        let start = self.last_prefixes.partition_point(|last| *last < prefix);
        let end = self.last_prefixes.partition_point(|last| *last <= prefix);
        let with_same_prefix = self.members.get(start..end).unwrap_or_default();
        start.saturating_add(with_same_prefix.partition_point(|member| *member.table.last_key < *key))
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

fn last_prefix(member: &Member) -> u128 {
    key_prefix(&member.table.last_key)
}

fn marking(members: &[Member]) -> Vec<usize> {
    members.iter().enumerate().filter(|(_, member)| member.table.is_mostly_marks).map(|(index, _)| index).collect()
}

/// The newest pointer for a key in runs that are ordered from new to old.
pub(super) fn find(runs: &[Run], key: &[u8]) -> Result<Option<Pointer>, Error> {
    let probe = Probe::new(key);
    runs.iter().find_map(|run| run.table_for(key)?.get(key, probe).transpose()).transpose()
}

/// Announces the key's block in the newest run whose filter lets it pass.
pub(super) fn prefetch(runs: &[Run], key: &[u8]) -> Result<(), Error> {
    let probe = Probe::new(key);
    for table in runs.iter().filter_map(|run| run.table_for(key)) {
        if table.prefetch(key, probe)? {
            break;
        }
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{Position, Record};
    use crate::{MemoryChunks, Sizes};

    fn member(key: &str) -> Member {
        let record = Record { key: key.as_bytes(), metadata: &[], value: Some(&[]) };
        let pointer = Pointer::to(record, Position { slot: 1, offset: 0 });
        let table = Table::build_all(&[pointer], 0, &Sizes::TINY, &MemoryChunks).remove(0);
        Member { slot: 1, table }
    }

    #[test]
    fn members_are_told_apart_by_more_than_their_prefixes_before_and_after_a_splice() {
        let keys = ["a", "a\0", "a long shared prefix 1", "a long shared prefix 2", "a long shared prefix 3", "b", "c"];
        let places = |run: &Run| keys.map(|key| run.first_reaching(key.as_bytes()));
        let mut run = Run::new(0, [1, 2, 4, 5].map(|index| member(keys[index])).into());
        assert_eq!(places(&run), [0, 0, 1, 2, 2, 3, 4]);
        run.splice(0..1, vec![member(keys[0]), member(keys[1])]);
        assert_eq!(places(&run), [0, 1, 2, 3, 3, 4, 5]);
    }
}
