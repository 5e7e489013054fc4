//! Saving, loading and pruning of snapshot files. Each holds the state at one sequence number (R9).

mod error;
mod format;
mod reader;
#[cfg(test)]
mod tests;

pub use error::SnapshotError;
pub use reader::SnapshotReader;

use crate::{Damage, Disk, Identity};
use format::{FileDigest, Header};

/// Whether `file` is the name of a complete snapshot.
pub fn is_snapshot(file: &str) -> bool {
    format::sequence(file).is_some()
}

/// A snapshot being written is synced after this many bytes.
const MAX_UNSYNCED_BYTES: usize = 2 << 20;
/// Chunks are buffered up to this size before a write, because a state has thousands of small ones.
const WRITE_BUFFER_BYTES: usize = 8 << 10;

/// The snapshots of one replica: files `snapshot-<sequence, 20 digits>.bin`.
///
/// A snapshot gets its final name only once it is complete and durable, so a crash leaves all of it or none.
#[derive(Clone, Debug)]
pub struct Snapshots<D> {
    disk: D,
    identity: Identity,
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
        Ok(Self { disk, identity: *identity })
    }

    /// Opens a replica's snapshots for reading. Unlike [`open`](Self::open), it removes nothing.
    pub const fn of(disk: D, identity: &Identity) -> Self {
        Self { disk, identity: *identity }
    }

    /// Saves a snapshot durably, one chunk in memory at a time. It replaces one at the same sequence number.
    pub fn save(&mut self, sequence: u64, header: &[u8], chunks: impl IntoIterator<Item = Vec<u8>>) -> Result<(), SnapshotError> {
        let chunks = chunks.into_iter().map(Ok);
        write_snapshot(&mut self.disk, &format::name(sequence), (&self.identity, sequence), header, chunks)
    }

    /// Copies a snapshot from any replica of the same cluster and saves it under this replica's identity. It replaces one at the
    /// same sequence number.
    pub fn adopt<F: Disk>(&mut self, mut other: SnapshotReader<F>) -> Result<(), SnapshotError> {
        if other.identity().cluster != self.identity.cluster {
            return Err(other.foreign());
        }
        let (sequence, header) = (other.sequence(), other.header().to_vec());
        let chunks = std::iter::from_fn(|| other.next_chunk().transpose());
        write_snapshot(&mut self.disk, &format::name(sequence), (&self.identity, sequence), &header, chunks)
    }

    /// The sequence numbers of all snapshots, in ascending order. The contents are not checked.
    pub fn list(&mut self) -> Result<Vec<u64>, SnapshotError> {
        Ok(self.disk.list()?.iter().filter_map(|file| format::sequence(file)).collect())
    }

    /// Loads the newest snapshot, if any. If it is corrupt, this fails and the caller may load an older one.
    pub fn load_newest(&mut self) -> Result<Option<Snapshot>, SnapshotError> {
        let Some(newest) = self.list()?.last().copied() else { return Ok(None) };
        self.load(newest).map(Some)
    }

    /// Loads and checks the snapshot at this sequence number.
    pub fn load(&mut self, sequence: u64) -> Result<Snapshot, SnapshotError> {
        let file = format::name(sequence);
        let mut reader = SnapshotReader::open_up_to(&mut self.disk, &file, format::FORMAT)?;
        if *reader.identity() != self.identity {
            return Err(reader.foreign());
        }
        if reader.sequence() != sequence {
            return Err(SnapshotError::Damaged { file, offset: 0, damage: Damage::Name });
        }
        let chunks = std::iter::from_fn(|| reader.next_chunk().transpose()).collect::<Result<_, _>>()?;
        Ok(Snapshot { sequence, header: reader.into_header(), chunks })
    }

    /// Removes the snapshots above `sequence`. Recovery uses it on corrupt snapshots, which would otherwise count as the newest.
    pub fn remove_above(&mut self, sequence: u64) -> Result<(), SnapshotError> {
        for above in self.list()?.into_iter().filter(|above| *above > sequence) {
            self.disk.remove(&format::name(above))?;
        }
        Ok(())
    }

    /// Removes the snapshots before the one at `sequence` that are more than `margin` bytes larger than it.
    pub fn remove_larger(&mut self, sequence: u64, margin: u64) -> Result<(), SnapshotError> {
        let limit = self.disk.size(&format::name(sequence))?.saturating_add(margin);
        for file in self.list()?.into_iter().filter(|older| *older < sequence).map(format::name) {
            if self.disk.size(&file)? > limit {
                self.disk.remove(&file)?;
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

/// Durably writes a snapshot to `file`, one chunk in memory at a time. `origin` is the owner and sequence number to record in it.
/// An existing file is replaced atomically.
pub fn write_snapshot<D: Disk>(
    disk: &mut D,
    file: &str,
    origin: (&Identity, u64),
    header: &[u8],
    chunks: impl IntoIterator<Item = Result<Vec<u8>, SnapshotError>>,
) -> Result<(), SnapshotError> {
    write_backup(disk, file, origin, (header, Vec::new()), chunks)
}

/// Like [`write_snapshot`], with opaque attachments, none of them empty. Without any, the file is an ordinary snapshot.
pub fn write_backup<D: Disk>(
    disk: &mut D,
    file: &str,
    origin: (&Identity, u64),
    header: (&[u8], Vec<Vec<u8>>),
    chunks: impl IntoIterator<Item = Result<Vec<u8>, SnapshotError>>,
) -> Result<(), SnapshotError> {
    let temporary = format::temporary_name(file);
    match write_contents(disk, &temporary, origin, header, chunks) {
        Err(SnapshotError::Disk(error)) if error.is_full() => {
            if disk.list()?.contains(&temporary) {
                disk.remove(&temporary)?;
            }
            return Err(SnapshotError::Full(error));
        }
        written => written?,
    }
    disk.rename(&temporary, file)?;
    Ok(disk.sync_directory()?)
}

fn write_contents<D: Disk>(
    disk: &mut D,
    file: &str,
    (identity, sequence): (&Identity, u64),
    (header, attachments): (&[u8], Vec<Vec<u8>>),
    chunks: impl IntoIterator<Item = Result<Vec<u8>, SnapshotError>>,
) -> Result<(), SnapshotError> {
    let too_large = || SnapshotError::TooLarge { sequence };
    disk.create(file)?;
    let mut end = format::HEADER as u64;
    let mut file_digest = FileDigest::new();
    let mut written = 0u32;
    let mut unsynced = 0_usize;
    let mut buffer = Vec::new();
    let (mut format, mut leading) = (format::FORMAT, vec![header.to_vec()]);
    if !attachments.is_empty() {
        format = format::FORMAT_WITH_ATTACHMENTS;
        leading.push((attachments.len() as u64).to_le_bytes().to_vec());
        leading.extend(attachments);
    }
    let uncounted = u32::try_from(leading.len()).map_err(|_| too_large())?;
    for chunk in leading.into_iter().map(Ok).chain(chunks) {
        let chunk = chunk?;
        buffer.extend_from_slice(&format::chunk_header(&chunk).ok_or_else(too_large)?);
        buffer.extend_from_slice(&chunk);
        file_digest.add(&chunk);
        written = written.checked_add(1).ok_or_else(too_large)?;
        if buffer.len() < WRITE_BUFFER_BYTES {
            continue;
        }
        disk.write_at(file, end, &buffer)?;
        end = end.saturating_add(buffer.len() as u64);
        unsynced = unsynced.saturating_add(buffer.len());
        buffer.clear();
        // Sync in steps, because one large sync would delay the journal's syncs.
        if unsynced >= MAX_UNSYNCED_BYTES {
            disk.sync(file)?;
            unsynced = 0;
        }
    }
    let header = Header { format, identity: *identity, sequence, chunks: written.saturating_sub(uncounted) };
    disk.write_at(file, 0, &header.encode())?;
    buffer.extend_from_slice(file_digest.finish(&header).as_bytes());
    disk.write_at(file, end, &buffer)?;
    Ok(disk.sync(file)?)
}
