//! Sorts records by revision in a temporary file, with little memory.
//!
//! The file has sorted runs, which are merged when they are read. A record is its revision (8 bytes), the length of its entry (8),
//! whether it is a deletion (1), and the entry.

use crate::database::Record;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;

pub struct Spool {
    /// It has no name, so nothing is left behind after a crash.
    file: File,
    runs: Vec<Range<u64>>,
}

impl Spool {
    /// Stores the records, sorting `run_bytes` of them at a time.
    pub fn collect(records: impl Iterator<Item = Record>, run_bytes: usize) -> io::Result<Self> {
        let (mut spool, mut run, mut bytes) = (Self { file: tempfile::tempfile()?, runs: Vec::new() }, Vec::new(), 0_usize);
        for record in records {
            bytes = bytes.saturating_add(record.entry.len()).saturating_add(size_of::<Record>());
            run.push(record);
            if bytes >= run_bytes {
                spool.append(std::mem::take(&mut run))?;
                bytes = 0;
            }
        }
        spool.append(run).map(|()| spool)
    }

    fn append(&mut self, mut run: Vec<Record>) -> io::Result<()> {
        run.sort_by_key(|record| record.revision);
        let mut output = BufWriter::new(&self.file);
        for Record { revision, is_deletion, entry } in run {
            let parts = [&revision.to_le_bytes()[..], &(entry.len() as u64).to_le_bytes(), &[is_deletion.into()], &entry];
            parts.into_iter().try_for_each(|part| output.write_all(part))?;
        }
        self.runs.push(self.runs.last().map_or(0, |last| last.end)..output.stream_position()?);
        Ok(())
    }

    /// The records by revision. Those of one revision keep their order.
    pub fn sorted(&self) -> io::Result<impl Iterator<Item = io::Result<Record>>> {
        let runs = self.runs.iter().map(|unread| BufReader::new(Run { file: &self.file, unread: unread.clone() }));
        let mut merge = Merge { runs: runs.collect(), heads: BinaryHeap::new() };
        (0..self.runs.len()).try_for_each(|run| merge.advance(run))?;
        Ok(std::iter::from_fn(move || merge.pop().transpose()))
    }
}

struct Merge<'a> {
    runs: Vec<BufReader<Run<'a>>>,
    /// The revision of each run's next record, whose rest is unread.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
}

impl Merge<'_> {
    fn advance(&mut self, index: usize) -> io::Result<()> {
        if let Some(run) = self.runs.get_mut(index)
            && !run.fill_buf()?.is_empty()
        {
            self.heads.push(Reverse((u64::from_le_bytes(read_array(run)?), index)));
        }
        Ok(())
    }

    fn pop(&mut self) -> io::Result<Option<Record>> {
        let Some(Reverse((revision, index))) = self.heads.pop() else { return Ok(None) };
        let Some(run) = self.runs.get_mut(index) else { return Ok(None) };
        let mut entry = vec![0; u64::from_le_bytes(read_array(run)?) as usize];
        let is_deletion = read_array(run)? == [1];
        run.read_exact(&mut entry)?;
        self.advance(index).map(|()| Some(Record { revision, is_deletion, entry }))
    }
}

fn read_array<const BYTES: usize>(input: &mut impl Read) -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    input.read_exact(&mut bytes).map(|()| bytes)
}

struct Run<'a> {
    file: &'a File,
    unread: Range<u64>,
}

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.unread.end.saturating_sub(self.unread.start).min(buffer.len() as u64);
        let read = self.file.read_at(buffer.get_mut(..wanted as usize).unwrap_or_default(), self.unread.start)?;
        self.unread.start = self.unread.start.saturating_add(read as u64);
        Ok(read)
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    #[test]
    fn records_are_sorted_across_runs_and_keep_their_order_within_a_revision() {
        let record = |number: u64| Record {
            revision: number * 37 % 11,
            is_deletion: number.is_multiple_of(3),
            entry: vec![1; number as usize * 50],
        };
        let mut expected: Vec<Record> = (0..200).map(record).collect();
        expected.sort_by_key(|record| record.revision);
        for run_bytes in [1, 30_000, usize::MAX] {
            let spool = Spool::collect((0..200).map(record), run_bytes).unwrap();
            assert_eq!(spool.sorted().unwrap().collect::<io::Result<Vec<_>>>().unwrap(), expected);
        }
    }
}
