//! On-disk store for the chunks of a state transfer, so that the transfer can resume after a restart (R14).

#[cfg(test)]
mod tests;

use crate::fields::{FieldReader, append_checksum, strip_checksum};
use crate::{ChunkFiles, Disk, DiskError};
use pbft_chunkmap::{Bytes, Chunk};
use pbft_crypto::Digest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const PREFIX: &str = "transfer-";
const SUFFIX: &str = ".bin";
/// Size of the header before each chunk: its digest, its length as a u64, and the crc32c of both.
const ENTRY_HEADER: u64 = 44;
/// The file is synced after this many bytes.
const MAX_UNSYNCED_BYTES: u64 = 16 << 20;
/// A chunk of this size goes into a chunk file, so that it need not be in memory to be installed.
const MIN_FILE_BYTES: usize = 128 << 10;

/// The chunks of one state transfer, appended to the file `transfer-<sequence, 20 digits>.bin`.
///
/// Chunks are stored by digest and are not verified here. The caller checks each chunk when reading it back, and fetches a torn
/// or corrupt one again. Call [`forget`](Self::forget) once a snapshot of the state is durable.
#[derive(Clone, Debug)]
pub struct FetchedChunks<D> {
    disk: D,
    file: String,
    /// Offset and length of each chunk.
    index: BTreeMap<Digest, (u64, u64)>,
    end: u64,
    unsynced: u64,
    files: Option<ChunkFiles>,
    /// The chunks that need not be fetched because they are in `files`.
    in_files: BTreeSet<Digest>,
    /// Set by recovery. These chunks get a file whatever their size.
    #[doc(hidden)]
    pub lost: Option<LostFiles>,
}

/// The chunk files that a snapshot lacks.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct LostFiles {
    pub sequence: u64,
    pub digests: BTreeSet<Digest>,
}

impl<D: Disk> FetchedChunks<D> {
    /// Creates the store without touching the disk. Call [`open`](Self::open) before storing chunks.
    pub const fn new(disk: D) -> Self {
        Self {
            disk,
            file: String::new(),
            index: BTreeMap::new(),
            end: 0,
            unsynced: 0,
            files: None,
            in_files: BTreeSet::new(),
            lost: None,
        }
    }

    /// Like [`new`](Self::new), for a state that is kept in `files`. Large chunks go there, and those already there count as fetched.
    pub fn with_files(disk: D, files: ChunkFiles) -> Self {
        Self { files: Some(files), ..Self::new(disk) }
    }

    /// The files that were passed to [`with_files`](Self::with_files).
    pub const fn chunk_files(&self) -> Option<&ChunkFiles> {
        self.files.as_ref()
    }

    /// Opens the file for the state at `sequence`, reusing the chunks left by an earlier transfer.
    pub fn open(&mut self, sequence: u64) -> Result<(), DiskError> {
        self.file = file_name(sequence);
        (self.index, self.end, self.unsynced) = (BTreeMap::new(), 0, 0);
        let mut existing = self.disk.list()?.into_iter().filter(|file| sequence_of(file).is_some()).rev();
        match existing.next() {
            Some(newest) if newest == self.file => {}
            Some(newest) => self.disk.rename(&newest, &self.file)?,
            None => self.disk.create(&self.file)?,
        }
        for older in existing {
            self.disk.remove(&older)?;
        }
        self.disk.sync_directory()?;
        self.in_files = self.files.as_ref().map(ChunkFiles::digests).unwrap_or_default();
        self.build_index()
    }

    /// Indexes the entries up to the first one that has a corrupt header or is truncated.
    fn build_index(&mut self) -> Result<(), DiskError> {
        let size = self.disk.size(&self.file)?;
        loop {
            let header = self.disk.read_at(&self.file, self.end, ENTRY_HEADER)?;
            let Some((digest, length)) = decode_header(&header) else { return Ok(()) };
            let start = self.end.saturating_add(ENTRY_HEADER);
            let end = start.saturating_add(length);
            if end > size {
                return Ok(());
            }
            self.index.insert(digest, (start, length));
            self.end = end;
        }
    }

    /// The digests of the stored chunks.
    pub fn digests(&self) -> impl Iterator<Item = &Digest> {
        self.index.keys().chain(&self.in_files)
    }

    /// Stores a chunk, replacing any with the same digest. After a full-disk error, call [`open`](Self::open) again; the chunks
    /// stored earlier are kept.
    pub fn put(&mut self, digest: Digest, chunk: &[u8]) -> Result<(), DiskError> {
        let needs_file = chunk.len() >= MIN_FILE_BYTES || self.lost.as_ref().is_some_and(|lost| lost.digests.contains(&digest));
        if let Some(files) = self.files.as_ref().filter(|_| needs_file) {
            files.write(digest, chunk)?;
            self.in_files.insert(digest);
            return Ok(());
        }
        self.append(digest, chunk)
    }

    /// Gives up the chunks that the transfer's present target does not need. Their files go with the next
    /// [`remove_unused_chunks`](crate::Snapshots::remove_unused_chunks).
    pub fn retain(&mut self, wanted: BTreeSet<Digest>) -> Result<(), DiskError> {
        self.index.retain(|digest, _| wanted.contains(digest));
        self.in_files.retain(|digest| wanted.contains(digest));
        if let Some(files) = &self.files {
            files.set_wanted(Some(wanted));
        }
        let live_bytes: u64 = self.index.values().map(|(_, length)| length.saturating_add(ENTRY_HEADER)).sum();
        if live_bytes < self.end / 2 { self.close_gaps() } else { Ok(()) }
    }

    /// Moves the entries to the start of the file, which needs no free space. Any that a crash tears is fetched again.
    fn close_gaps(&mut self) -> Result<(), DiskError> {
        let mut entries = Vec::from_iter(std::mem::take(&mut self.index));
        entries.sort_by_key(|(_, (start, _))| *start);
        self.end = 0;
        for (digest, (start, length)) in entries {
            let chunk = self.disk.read_at(&self.file, start, length)?;
            self.append(digest, &chunk)?;
        }
        Ok(())
    }

    fn append(&mut self, digest: Digest, chunk: &[u8]) -> Result<(), DiskError> {
        let length = chunk.len() as u64;
        let mut entry = [digest.as_bytes().as_slice(), &length.to_le_bytes()].concat();
        append_checksum(&mut entry);
        entry.extend_from_slice(chunk);
        self.disk.write_at(&self.file, self.end, &entry)?;
        self.index.insert(digest, (self.end.saturating_add(ENTRY_HEADER), length));
        self.end = self.end.saturating_add(entry.len() as u64);
        self.unsynced = self.unsynced.saturating_add(entry.len() as u64);
        if self.unsynced >= MAX_UNSYNCED_BYTES {
            self.disk.sync(&self.file)?;
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Reads a chunk without verifying it.
    fn get(&mut self, digest: &Digest) -> Result<Option<Vec<u8>>, DiskError> {
        match self.index.get(digest).copied() {
            Some((start, length)) => self.disk.read_at(&self.file, start, length).map(Some),
            None => Ok(self.in_file(digest).and_then(|chunk| chunk.read_all().ok()).map(Vec::from)),
        }
    }

    /// The chunk with this digest, if it is stored. A chunk that has a file of its own is not read.
    pub fn get_stored(&mut self, digest: &Digest) -> Result<Option<Chunk>, DiskError> {
        match self.in_file(digest) {
            Some(chunk) => Ok(Some(chunk)),
            None => Ok(self.get(digest)?.map(|bytes| Arc::new(Bytes::from(bytes)) as Chunk)),
        }
    }

    /// A handle to a chunk that is among the chunk files, whether or not it was fetched.
    #[doc(hidden)]
    pub fn in_file(&self, digest: &Digest) -> Option<Chunk> {
        self.files.as_ref()?.get(*digest)
    }

    /// Removes the files of transfers up to `sequence`, which a snapshot now covers. If the removal fails because the disk is
    /// full, it is left to the next call; correctness does not depend on it.
    pub fn forget(&mut self, sequence: u64) -> Result<(), DiskError> {
        if let Some(files) = self.files.as_ref().filter(|_| sequence_of(&self.file).is_some_and(|target| target <= sequence)) {
            files.set_wanted(None);
        }
        let files = self.disk.list()?.into_iter().filter(|file| sequence_of(file).is_some_and(|target| target <= sequence));
        for file in files {
            match self.disk.remove(&file) {
                Err(error) if error.is_full() => return Ok(()),
                removed => removed?,
            }
        }
        Ok(())
    }
}

/// Whether the directory has the file of a transfer to a state after `sequence`.
pub(crate) fn is_fetching_beyond(disk: &mut impl Disk, sequence: u64) -> Result<bool, DiskError> {
    Ok(disk.list()?.iter().filter_map(|file| sequence_of(file)).any(|target| target > sequence))
}

fn decode_header(header: &[u8]) -> Option<(Digest, u64)> {
    let mut fields = FieldReader(strip_checksum(header)?);
    Some((fields.digest()?, fields.u64()?))
}

fn file_name(sequence: u64) -> String {
    format!("{PREFIX}{sequence:020}{SUFFIX}")
}

fn sequence_of(file: &str) -> Option<u64> {
    let sequence = file.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()?;
    (file_name(sequence) == file).then_some(sequence)
}
