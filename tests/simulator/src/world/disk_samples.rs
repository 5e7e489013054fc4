//! Copies a disk just after some of its changes, while they are not yet synced.

use pbft_crypto::seeded::Rng;
use pbft_storage::{Disk, END_FILE, MemoryDisk, Unsynced, is_chunk_file, is_segment, is_snapshot};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A write at the start of a file.
    Header,
    Append,
    Rename,
    Removal,
}

/// The kinds of file on which recovery depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    Segment,
    End,
    Snapshot,
    Chunk,
}

/// A disk whose last operation was `change` of `file`.
#[derive(Debug)]
pub struct Sample {
    pub disk: MemoryDisk,
    pub change: Change,
    pub file: String,
    pub kind: FileKind,
    pub rng: Rng,
    unsynced_chunks: BTreeSet<String>,
}

impl Sample {
    /// The disk after a power failure. Usually the last change alone survives, which exposes any sync that had to come before it.
    pub fn after_power_failure(&mut self) -> MemoryDisk {
        let is_random = self.rng.percent(25);
        let is_write = matches!(self.change, Change::Header | Change::Append);
        let mut disk = self.disk.clone();
        disk.crash(|unsynced| match unsynced {
            _ if is_random => self.rng.percent(50),
            Unsynced::Name { file } => !is_write && file == self.file,
            Unsynced::Write { file, .. } => is_write && file == self.file,
        });
        for file in &self.unsynced_chunks {
            // It may be gone already.
            let _ = disk.remove(file);
        }
        disk
    }
}

#[derive(Debug)]
pub struct Sampler {
    rng: Rng,
    counts: BTreeMap<(FileKind, Change), u64>,
    /// The chunk files that were named since the last sync of their directory. On a real disk, no other directory's sync helps them.
    pub unsynced_chunks: BTreeSet<String>,
    pub samples: Vec<Sample>,
}

impl Sampler {
    pub const fn new(rng: Rng) -> Self {
        Self { rng, counts: BTreeMap::new(), unsynced_chunks: BTreeSet::new(), samples: Vec::new() }
    }

    pub fn observe(&mut self, disk: &MemoryDisk, change: Change, file: &str) {
        let kind = match file {
            END_FILE => FileKind::End,
            _ if is_segment(file) => FileKind::Segment,
            _ if is_snapshot(file) => FileKind::Snapshot,
            _ if is_chunk_file(file) => FileKind::Chunk,
            _ => return,
        };
        if kind == FileKind::Chunk && change == Change::Rename {
            self.unsynced_chunks.insert(file.to_owned());
            return;
        }
        // The nth change of a kind has a chance of 1/n, so rare kinds are covered and long runs stay cheap.
        let count = self.counts.entry((kind, change)).or_default();
        *count += 1;
        if self.rng.below(*count) == 0 {
            let unsynced_chunks = self.unsynced_chunks.clone();
            self.samples.push(Sample {
                disk: disk.clone(),
                change,
                file: file.to_owned(),
                kind,
                rng: self.rng.fork(),
                unsynced_chunks,
            });
        }
    }
}
