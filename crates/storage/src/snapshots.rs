//! Saving, loading and pruning of snapshot files. Each holds the state at one sequence number (R9).

mod error;
mod format;
mod placement;
mod read_ahead;
mod reader;
pub(crate) mod stored;
#[cfg(test)]
mod tests;
mod writer;

pub use error::SnapshotError;
pub use placement::{Placement, write_stored};
pub use reader::SnapshotReader;
pub use writer::{write_backup, write_snapshot};

use crate::fetched::is_fetching_beyond;
use crate::{ChunkFiles, Damage, Disk, Identity};
use pbft_crypto::Digest;
use placement::write_items;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::from_fn;
use writer::with_attachments;

/// Whether `file` is the name of a complete snapshot.
pub fn is_snapshot(file: &str) -> bool {
    format::sequence(file).is_some()
}

/// The snapshots of one replica: files `snapshot-<sequence, 20 digits>.bin`.
///
/// A snapshot gets its final name only once it is complete and durable, so a crash leaves all of it or none.
#[derive(Clone, Debug)]
pub struct Snapshots<D> {
    disk: D,
    identity: Identity,
    /// `None` if the disk has no place for chunk files, or the snapshots were opened only for reading.
    files: Option<ChunkFiles>,
    /// The chunk files of each snapshot that has been read or written.
    references: BTreeMap<u64, BTreeSet<Digest>>,
}

/// The contents of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last sequence number executed in this state.
    pub sequence: u64,
    /// Opaque metadata from the caller, such as the checkpoint certificate.
    pub header: Vec<u8>,
    /// The state, in chunks.
    pub chunks: Vec<Vec<u8>>,
}

impl<D: Disk> Snapshots<D> {
    /// Opens this replica's snapshots and removes the temporary files of interrupted saves.
    pub fn open(mut disk: D, identity: &Identity) -> Result<Self, SnapshotError> {
        for file in disk.list()?.into_iter().filter(|file| format::is_temporary(file)) {
            disk.remove(&file)?;
        }
        // A process killed before its sync leaves directory entries that are visible but not yet durable.
        disk.sync_directory()?;
        Ok(Self { files: ChunkFiles::open(&disk)?, ..Self::of(disk, identity) })
    }

    /// Opens a replica's snapshots for reading. Unlike [`open`](Self::open), it removes nothing.
    pub const fn of(disk: D, identity: &Identity) -> Self {
        Self { disk, identity: *identity, files: None, references: BTreeMap::new() }
    }

    /// Saves a snapshot durably, one chunk in memory at a time. It replaces one at the same sequence number.
    pub fn save(&mut self, sequence: u64, header: &[u8], chunks: impl IntoIterator<Item = Vec<u8>>) -> Result<(), SnapshotError> {
        let chunks = chunks.into_iter().map(Ok);
        self.references.remove(&sequence);
        write_snapshot(&mut self.disk, &format::name(sequence), (&self.identity, sequence), header, chunks)
    }

    /// Copies a snapshot from any replica of the same cluster and saves it under this replica's identity. It replaces one at the
    /// same sequence number. Chunk files that are already here and intact are not copied.
    pub fn adopt<F: Disk>(&mut self, other: SnapshotReader<F>) -> Result<(), SnapshotError> {
        if other.identity().cluster != self.identity.cluster {
            return Err(other.foreign());
        }
        let (sequence, header) = (other.sequence(), other.header().to_vec());
        let (file, origin, mut other) =
            (format::name(sequence), (&self.identity, sequence), other.unpacking_into(self.files.as_ref()));
        self.references.remove(&sequence);
        if !other.is_stored() {
            return write_snapshot(&mut self.disk, &file, origin, &header, from_fn(|| other.next_chunk().transpose()));
        }
        let items = from_fn(|| other.next_unpacked().transpose());
        write_items((&mut self.disk, self.files.as_ref()), &file, origin, with_attachments(&header, Vec::new()), items).map(drop)
    }

    /// The sequence numbers of all snapshots, in ascending order. The contents are not checked.
    pub fn list(&mut self) -> Result<Vec<u64>, SnapshotError> {
        Ok(self.disk.list()?.iter().filter_map(|file| format::sequence(file)).collect())
    }

    /// Whether a state transfer was under way that no snapshot has completed.
    #[doc(hidden)]
    pub fn is_fetching(&mut self) -> Result<bool, SnapshotError> {
        let newest = self.list()?.pop().unwrap_or(0);
        Ok(is_fetching_beyond(&mut self.disk, newest)?)
    }

    /// Loads the newest snapshot, if any. If it is corrupt, this fails and the caller may load an older one.
    pub fn load_newest(&mut self) -> Result<Option<Snapshot>, SnapshotError> {
        let Some(newest) = self.list()?.last().copied() else { return Ok(None) };
        self.load(newest).map(Some)
    }

    /// Loads and checks the snapshot at this sequence number. It reads the whole state into memory.
    pub fn load(&mut self, sequence: u64) -> Result<Snapshot, SnapshotError> {
        let mut reader = self.reader(sequence)?;
        let chunks = from_fn(|| reader.next_chunk().transpose()).collect::<Result<_, _>>()?;
        Ok(Snapshot { sequence, header: reader.into_header(), chunks })
    }

    /// Checks the snapshot at this sequence number and its chunk files, one chunk in memory at a time.
    pub fn check(&mut self, sequence: u64) -> Result<(), SnapshotError> {
        let mut reader = self.reader(sequence)?;
        while reader.next_chunk()?.is_some() {}
        Ok(())
    }

    fn reader(&mut self, sequence: u64) -> Result<SnapshotReader<&mut D>, SnapshotError> {
        let file = format::name(sequence);
        let mut reader = SnapshotReader::open(&mut self.disk, &file)?;
        // The batches of a backup would be ignored.
        if reader.format() == format::FORMAT_WITH_ATTACHMENTS || !reader.take_attachments().is_empty() {
            return Err(SnapshotError::Format { file, found: reader.format(), supported: format::FORMAT });
        }
        if *reader.identity() != self.identity {
            return Err(reader.foreign());
        }
        if reader.sequence() != sequence {
            return Err(SnapshotError::Damaged { file, offset: 0, damage: Damage::Name });
        }
        Ok(reader)
    }

    /// Removes the snapshots above `sequence`. Recovery uses it on corrupt snapshots, which would otherwise count as the newest.
    ///
    /// A snapshot that only lacks chunk files is kept. If no peer can supply them, it is the only description of its state.
    pub fn remove_above(&mut self, sequence: u64) -> Result<(), SnapshotError> {
        for above in self.list()?.into_iter().filter(|above| *above > sequence) {
            if self.references_of(above)?.is_empty() {
                self.disk.remove(&format::name(above))?;
            }
        }
        Ok(())
    }

    /// Removes the snapshots before the one at `sequence` that are more than `margin` bytes larger than it, with their chunk files.
    pub fn remove_larger(&mut self, sequence: u64, margin: u64) -> Result<(), SnapshotError> {
        for older in self.list()?.into_iter().filter(|older| *older < sequence) {
            if self.size_beyond(older, sequence)? > self.size_beyond(sequence, older)?.saturating_add(margin) {
                self.disk.remove(&format::name(older))?;
                self.remove_unused_chunks(sequence)?;
            }
        }
        Ok(())
    }

    /// Of the snapshots up to sequence number `up_to`, removes all but the newest `count`. Files with higher numbers are not
    /// counted: this replica did not save them, and they must not displace a snapshot that it did save.
    pub fn keep_newest(&mut self, count: usize, up_to: u64) -> Result<(), SnapshotError> {
        for sequence in self.list()?.iter().rev().filter(|sequence| **sequence <= up_to).skip(count) {
            self.disk.remove(&format::name(*sequence))?;
        }
        Ok(())
    }
}
