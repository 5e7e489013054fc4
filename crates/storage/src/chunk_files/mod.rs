//! The chunks of a state that is kept on disk, one file for each, named by its digest.
//!
//! A new chunk is written only when a snapshot refers to it or its memory is needed, so a short-lived one never gets a file. A file is
//! removed once neither a snapshot nor a handle refers to it.

mod cache;
mod counts;
mod format;
mod fresh;
mod last_pages;
mod state;
#[cfg(test)]
mod tests;

pub use counts::ChunkCounts;
pub(crate) use format::{name as chunk_file_name, read_verified as read_chunk_file};

use crate::{Disk, DiskError, Overlay};
use last_pages::{MAX_SHORT_BYTES, Pages};
use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error, StoredChunk, chunk_digest};
use pbft_crypto::Digest;
use state::State;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The memory for the read cache and the newest chunks, unless [`ChunkFiles::set_cache_bytes`] changes it.
pub const DEFAULT_CACHE_BYTES: u64 = 128 << 20;

/// Whether `file` is the name of a complete chunk file.
pub fn is_chunk_file(file: &str) -> bool {
    format::parse_name(file).is_some_and(|(_, suffix)| suffix.is_empty())
}

/// The chunk files of one directory. Clones share them, and may be used by different threads.
#[derive(Clone)]
pub struct ChunkFiles(Arc<Shared>);

struct Shared {
    /// No thread holds this lock while it reads or writes the contents of a file.
    state: Mutex<State>,
    /// The handle for reads. Lock it before `state`.
    reader: Mutex<Box<dyn Disk + Send>>,
    /// The handle for writing and scrubbing, which must not hold up reads. Lock it before the others.
    background: Mutex<Box<dyn Disk + Send>>,
}

/// A handle to a chunk, which keeps it from being removed.
#[derive(Debug)]
struct Handle {
    files: ChunkFiles,
    digest: Digest,
}

impl ChunkFiles {
    /// Lists the chunk files that belong to a directory, and changes nothing. Returns `None` if the disk has no place for them.
    pub fn open(directory: &impl Disk) -> Result<Option<Self>, DiskError> {
        let Some((mut disk, background)) = directory.chunk_directory().zip(directory.chunk_directory()) else { return Ok(None) };
        let names = disk.list()?;
        let complete = names.iter().filter_map(|file| format::parse_name(file)).filter(|(_, suffix)| suffix.is_empty());
        let mut state = State::new(complete.map(|(digest, _)| digest).collect());
        state.set_memory(DEFAULT_CACHE_BYTES);
        Ok(Some(Self(Arc::new(Shared { state: Mutex::new(state), reader: Mutex::new(disk), background: Mutex::new(background) }))))
    }

    /// Like [`open`](Self::open), but any later change stays in memory, so the files may belong to a running replica.
    pub fn open_to_read(directory: &mut impl Disk) -> Result<Option<Self>, DiskError> {
        Self::open(&Overlay::new(directory))
    }

    /// Limits the memory for the read cache and the newest chunks together.
    pub fn set_cache_bytes(&self, bytes: u64) {
        self.state().set_memory(bytes);
    }

    /// Sets a function that is called for each file that is written or considered for removal, to tell slow work from a stall.
    pub fn on_progress(&self, report: impl Fn() + Send + 'static) {
        self.state().on_progress = Box::new(report);
    }

    /// Fails once any read has failed. The replica must then stop, because it may have acted on the missing data.
    pub fn check(&self) -> Result<(), DiskError> {
        self.state().check()
    }

    /// Fails if the last attempt to write a file failed.
    pub fn check_writes(&self) -> Result<(), DiskError> {
        self.state().write_failure.as_ref().map_or(Ok(()), |error| Err(state::copy(error)))
    }

    /// Writes the oldest unwritten chunks until the rest fit in memory. After an error they all stay readable.
    pub fn write_excess(&self) -> Result<(), DiskError> {
        while let Some((digest, bytes)) = self.excess() {
            self.write(digest, &bytes)?;
        }
        Ok(())
    }

    /// Checks the file that follows `previous` in the order of digests, or else the first, and returns its digest. Damage is reported
    /// by [`check`](Self::check).
    pub fn scrub(&self, previous: Digest) -> Digest {
        let mut disk = lock(&self.0.background);
        let Some(digest) = self.next_written(previous) else { return previous };
        let read = format::read_verified(&mut **disk, &digest);
        if let Err(error) = read {
            self.fail(&digest, error);
        }
        let mut state = self.state();
        state.scrubbed = state.scrubbed.saturating_add(1);
        digest
    }

    /// The present figures.
    pub fn counts(&self) -> ChunkCounts {
        self.state().counts()
    }

    /// Whether a file may have become unused since unused files were last removed.
    pub fn may_have_unused(&self) -> bool {
        self.state().may_have_unused
    }

    /// Whether a state transfer has said which files it needs, so that the others can go.
    #[doc(hidden)]
    pub fn has_wanted(&self) -> bool {
        self.state().wanted.is_some()
    }

    pub(crate) fn set_wanted(&self, wanted: Option<BTreeSet<Digest>>) {
        let mut state = self.state();
        state.wanted = wanted;
        state.may_have_unused = true;
    }

    /// Removes the files of all chunks that have no handle.
    pub fn clear(&self) -> Result<(), DiskError> {
        self.remove_unused(&BTreeSet::new())
    }

    /// Whether a chunk has a file with the right contents. A wrong one is replaced by the next [`write`](Self::write).
    pub(crate) fn has_intact(&self, digest: &Digest) -> bool {
        let mut disk = lock(&self.0.background);
        let is_written = self.state().written.contains(digest);
        let is_intact = is_written && format::read_verified(&mut **disk, digest).is_ok();
        if !is_intact {
            self.state().written.remove(digest);
        }
        is_intact
    }

    /// The digests of the complete files.
    pub(crate) fn digests(&self) -> BTreeSet<Digest> {
        self.state().written.clone()
    }

    /// A handle to a chunk, if it is here. The chunk is not read.
    pub(crate) fn get(&self, digest: Digest) -> Option<Chunk> {
        let state = self.state();
        state.contains(&digest).then(|| self.handle(state, digest))
    }

    /// Makes sure that a chunk has a file, if it is here. Returns whether it is.
    pub(crate) fn persist(&self, digest: Digest) -> Result<bool, DiskError> {
        let state = self.state();
        let (is_here, unwritten) = (state.contains(&digest), state.fresh.unwritten(&digest).cloned());
        drop(state);
        unwritten.map_or(Ok(()), |bytes| self.write(digest, &bytes)).map(|()| is_here)
    }

    /// Writes a chunk's file, unless it exists.
    pub(crate) fn write(&self, digest: Digest, chunk: &[u8]) -> Result<(), DiskError> {
        let mut disk = lock(&self.0.background);
        if !self.state().written.contains(&digest) {
            let written = format::write(&mut **disk, &digest, chunk);
            let mut state = self.state();
            state.write_failure = written.as_ref().err().map(state::copy);
            written?;
            state.mark_written(digest, chunk.len());
        }
        Ok(())
    }

    /// Makes the files that were written durable.
    pub(crate) fn sync(&self) -> Result<(), DiskError> {
        lock(&self.0.background).sync_directory()
    }

    /// The total size of these chunks' files. A missing file counts as empty.
    pub(crate) fn size_of<'a>(&self, digests: impl Iterator<Item = &'a Digest>) -> u64 {
        digests.filter_map(|digest| lock(&self.0.background).size(&format::name(digest)).ok()).sum()
    }

    /// Removes the files of the chunks that have no handle and are not in `referenced`, and the remains of failed writes and reads.
    /// It removes nothing while a backup is copying the files.
    pub(crate) fn remove_unused(&self, referenced: &BTreeSet<Digest>) -> Result<(), DiskError> {
        let is_being_copied = lock(&self.0.background).is_being_copied();
        self.state().may_have_unused = is_being_copied;
        if is_being_copied {
            return Ok(());
        }
        let names = lock(&self.0.background).list()?;
        for (file, (digest, suffix)) in names.iter().filter_map(|file| Some((file, format::parse_name(file)?))) {
            let (mut disk, mut state) = (lock(&self.0.background), self.state());
            (state.on_progress)();
            let is_needed = referenced.contains(&digest) || state.is_in_use(&digest);
            let is_unused = match suffix {
                "" => !is_needed && state.written.remove(&digest),
                format::DAMAGED_SUFFIX => !is_needed || state.written.contains(&digest),
                // The file may have been completed since it was listed.
                _ => disk.size(file).is_ok(),
            };
            drop(state);
            if is_unused {
                disk.remove(file)?;
            }
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.state)
    }

    fn reader(&self) -> MutexGuard<'_, Box<dyn Disk + Send>> {
        lock(&self.0.reader)
    }

    fn fail(&self, digest: &Digest, error: DiskError) -> Error {
        let mut disk = self.reader();
        self.state().fail(&mut **disk, digest, error)
    }

    fn excess(&self) -> Option<(Digest, Bytes)> {
        self.state().fresh.excess()
    }

    fn next_written(&self, previous: Digest) -> Option<Digest> {
        let written = &self.state().written;
        written.range((Bound::Excluded(previous), Bound::Unbounded)).next().or_else(|| written.first()).copied()
    }

    fn handle(&self, mut state: MutexGuard<'_, State>, digest: Digest) -> Chunk {
        state.add_handle(digest);
        Arc::new(Handle { files: self.clone(), digest })
    }
}

/// A panic in another thread stops the replica anyway, and must not cause a second one while handles are dropped.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ChunkStore for ChunkFiles {
    fn store(&self, bytes: Bytes) -> Chunk {
        let digest = chunk_digest(&bytes);
        let mut state = self.state();
        state.add(digest, bytes);
        self.handle(state, digest)
    }

    fn has_slow_reads(&self) -> bool {
        self.0.reader.try_lock().is_ok_and(|disk| disk.has_slow_reads())
    }
}

impl fmt::Debug for ChunkFiles {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ChunkFiles").finish_non_exhaustive()
    }
}

impl Handle {
    /// Reads a part from the file. The pages around a short one are kept, because a scan reads its neighbours next.
    fn read_from_file(&self, range: &Range<usize>) -> Result<Bytes, DiskError> {
        if range.len() > MAX_SHORT_BYTES {
            return format::read(&mut **self.files.reader(), &self.digest, range.clone()).map(Bytes::from);
        }
        let (offset, contents) = format::read_around(&mut **self.files.reader(), &self.digest, range)?;
        let pages = Pages { digest: self.digest, offset, contents };
        let part = pages.copy_part(range).unwrap_or_default();
        self.files.state().last_pages.insert(range, pages);
        Ok(part)
    }
}

impl StoredChunk for Handle {
    fn read(&self, range: Range<usize>) -> Result<Bytes, Error> {
        if let Some(found) = self.files.state().read_from_memory(self.digest, range.clone()) {
            return found;
        }
        let bytes = self.read_from_file(&range).map_err(|error| self.files.fail(&self.digest, error))?;
        self.files.state().remember(self.digest, range, bytes.clone());
        Ok(bytes)
    }

    fn read_all(&self) -> Result<Bytes, Error> {
        if let Some(bytes) = self.files.state().fresh.get(&self.digest) {
            return Ok(bytes.clone());
        }
        let read = format::read_all(&mut **self.files.reader(), &self.digest);
        read.map(Bytes::from).map_err(|error| self.files.fail(&self.digest, error))
    }

    fn prefetch(&self, range: Range<usize>) {
        let is_in_memory = self.files.state().read_from_memory(self.digest, range.clone()).is_some();
        if !is_in_memory {
            format::prefetch(&mut **self.files.reader(), &self.digest, &range);
        }
    }

    fn digest(&self) -> Digest {
        self.digest
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.files.state().drop_handle(&self.digest);
    }
}
