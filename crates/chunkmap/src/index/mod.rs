//! The index, which finds the newest record of each key.
//!
//! The pointers to the log's tail are in memory, and are rebuilt from the tail when a map is opened. When the tail is full, they
//! become a new *run* of tables. A lookup searches the runs from new to old, and `compaction` keeps their number small.
//!
//! Because the index is replicated, replicas hash whatever part of it they rewrite, and its format can change only with the version
//! of the service.

mod compaction;
mod filter;
mod lookups;
mod merge;
mod pointer;
mod recent;
mod run;
mod table;

pub(crate) use pointer::Pointer;
pub(crate) use table::Table;

use crate::log::{Position, Record};
use crate::slots::{Pages, Slots};
use crate::{ChunkStore, Error, Sizes};
use lookups::Lookups;
use merge::{Merge, Source};
use recent::Recent;
use run::{Member, Run};
use std::iter::once;

/// A record adds its pointer's size to the tail's weight, and its own size divided by this. The weight thus limits both the memory
/// of the recent pointers and the bytes that opening a map reads.
const RECORD_WEIGHT_DIVISOR: usize = 4;

/// The metadata of a removal that needs no mark. The record holds that fact, so that opening a map need not search the runs.
const LEAVES_NO_MARK: &[u8] = &[0];

#[derive(Debug)]
pub(crate) struct Index {
    recent: Recent,
    tail_weight: usize,
    /// The number of removals in the tail that have left a mark.
    tail_marks: usize,
    tables: Slots<Table>,
    /// From new to old. No run is empty.
    runs: Vec<Run>,
    lookups: Lookups,
}

impl Index {
    pub fn new(tables: Slots<Table>) -> Self {
        let mut members: Vec<Member> = tables.pages().iter().map(|(slot, table)| Member { slot, table: table.clone() }).collect();
        members.sort_by(|left, right| right.table.run.cmp(&left.table.run).then(left.table.first_key.cmp(&right.table.first_key)));
        let groups = members.chunk_by(|left, right| left.table.run == right.table.run);
        let runs = groups.filter_map(|group| Some(Run::new(group.first()?.table.run, group.to_vec()))).collect();
        Self { recent: Recent::default(), tail_weight: 0, tail_marks: 0, tables, runs, lookups: Lookups::new() }
    }

    pub const fn tables(&self) -> &Pages<Table> {
        self.tables.pages()
    }

    pub fn take_changed(&mut self) -> impl Iterator<Item = u32> + use<> {
        self.tables.take_changed().into_iter()
    }

    pub const fn tail_weight(&self) -> usize {
        self.tail_weight
    }

    pub const fn tail_marks(&self) -> usize {
        self.tail_marks
    }

    /// The pointer to a key's value. It is never a mark of a removal, so only a write of the key changes it, and compaction does not.
    pub fn get(&self, key: &[u8]) -> Result<Option<Pointer>, Error> {
        self.lookups.get_or(key, || {
            let newest = match self.recent.get(key) {
                Some(pointer) => Some(pointer.clone()),
                None => run::find(&self.runs, key)?,
            };
            Ok(newest.filter(|pointer| pointer.record().is_some()))
        })
    }

    /// Announces the block that a lookup of the key will most likely end in.
    pub fn prefetch(&self, key: &[u8]) -> Result<(), Error> {
        if self.recent.get(key).is_some() { Ok(()) } else { run::prefetch(&self.runs, key) }
    }

    /// The newest pointer for each key from `start` on.
    pub fn scan(&self, start: &[u8]) -> Merge<'_> {
        let recent: Source<'_> = Box::new(self.recent.scan(start).map(Ok));
        Merge::new(once(recent).chain(self.runs.iter().map(|run| run.scan(start))))
    }

    /// The record that removes a key. It leaves a mark in the index only if a run holds a value for the key, so scans are not slowed
    /// down by keys that were short-lived.
    pub fn removal<'a>(&self, key: &'a [u8]) -> Result<Record<'a>, Error> {
        let in_runs = if self.recent.get(key).is_some() { run::find(&self.runs, key) } else { self.get(key) };
        let hides_value = in_runs?.is_some_and(|pointer| pointer.record().is_some());
        Ok(Record { key, metadata: if hides_value { &[] } else { LEAVES_NO_MARK }, value: None })
    }

    /// Indexes a record of the tail.
    pub fn insert(&mut self, record: Record<'_>, position: Position) {
        self.lookups.forget(record.key);
        let pointer = Pointer::to(record, position);
        self.tail_weight =
            self.tail_weight.saturating_add(pointer.encoding().len()).saturating_add(record.size() / RECORD_WEIGHT_DIVISOR);
        if record.value.is_none() && record.metadata == LEAVES_NO_MARK {
            self.recent.remove(record.key);
        } else {
            self.tail_marks = self.tail_marks.saturating_add(record.value.is_none().into());
            self.recent.insert(pointer);
        }
    }

    /// Writes the recent pointers to a new run.
    pub fn flush(&mut self, sizes: &Sizes, store: &dyn ChunkStore) {
        let pointers = self.recent.take();
        self.tail_weight = 0;
        self.tail_marks = 0;
        if !pointers.is_empty() {
            let number = self.runs.first().map_or(0, |newest| newest.number.saturating_add(1));
            let members = compaction::enrol(compaction::build(&pointers, number, &self.runs, sizes, store), &mut self.tables);
            self.runs.insert(0, Run::new(number, members));
        }
    }

    pub fn needs_compaction(&self) -> bool {
        compaction::due(&self.runs).is_some()
    }

    /// Does one step of compaction, if any is needed.
    pub fn compact(&mut self, sizes: &Sizes, store: &dyn ChunkStore) -> Result<(), Error> {
        if let Some(runs) = compaction::due(&self.runs).and_then(|first| self.runs.get_mut(first..)) {
            compaction::step(runs, &mut self.tables, sizes, store)?;
            self.runs.retain(|run| !run.members().is_empty());
        }
        Ok(())
    }
}
