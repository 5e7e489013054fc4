//! The bookkeeping of [`ChunkFiles`](super::ChunkFiles): where each chunk is, and which ones are in use.

use super::cache::{self, PartCache};
use super::fresh::FreshChunks;
use super::last_pages::LastPages;
use super::{ChunkCounts, format};
use crate::{Disk, DiskError};
use pbft_chunkmap::{Bytes, Error, StoredChunk};
use pbft_crypto::Digest;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Range;

pub struct State {
    cache: PartCache,
    pub last_pages: LastPages,
    /// The chunks that have a complete file.
    pub written: BTreeSet<Digest>,
    pub fresh: FreshChunks,
    /// The number of handles of each chunk that has any.
    handles: BTreeMap<Digest, usize>,
    /// The first failed read.
    failure: Option<DiskError>,
    /// The error of the last write, if it failed.
    pub write_failure: Option<DiskError>,
    pub may_have_unused: bool,
    /// The chunks of the state that is being fetched, once they are known.
    pub wanted: Option<BTreeSet<Digest>>,
    cache_misses: u64,
    stored_bytes: u64,
    written_bytes: u64,
    pub scrubbed: u64,
    pub on_progress: Box<dyn Fn() + Send>,
}

impl State {
    pub fn new(written: BTreeSet<Digest>) -> Self {
        Self {
            cache: cache::with_capacity(0),
            last_pages: LastPages::default(),
            // An earlier run may have stopped before it had removed its unused files.
            may_have_unused: !written.is_empty(),
            written,
            fresh: FreshChunks::default(),
            handles: BTreeMap::new(),
            failure: None,
            write_failure: None,
            wanted: None,
            cache_misses: 0,
            stored_bytes: 0,
            written_bytes: 0,
            on_progress: Box::new(|| {}),
            scrubbed: 0,
        }
    }

    pub fn counts(&self) -> ChunkCounts {
        let Self { stored_bytes, written_bytes, cache_misses, scrubbed, .. } = *self;
        ChunkCounts {
            files: self.written.len() as u64,
            unwritten_bytes: self.fresh.unwritten_bytes(),
            stored_bytes,
            written_bytes,
            cache_misses,
            scrubbed,
        }
    }

    /// Divides the memory evenly between the caches of reads and the fresh chunks.
    pub fn set_memory(&mut self, bytes: u64) {
        self.fresh.max_bytes = bytes / 2;
        self.last_pages = LastPages::within(bytes / 8);
        self.cache = cache::with_capacity((bytes / 2).saturating_sub(self.last_pages.max_bytes()));
    }

    pub fn contains(&self, digest: &Digest) -> bool {
        self.written.contains(digest) || self.fresh.unwritten(digest).is_some()
    }

    pub fn is_in_use(&self, digest: &Digest) -> bool {
        self.handles.contains_key(digest) || self.wanted.as_ref().is_some_and(|wanted| wanted.contains(digest))
    }

    pub fn add(&mut self, digest: Digest, bytes: Bytes) {
        if !self.contains(&digest) {
            self.stored_bytes = self.stored_bytes.saturating_add(bytes.len() as u64);
            self.fresh.add(digest, bytes);
        }
    }

    pub fn add_handle(&mut self, digest: Digest) {
        let count = self.handles.entry(digest).or_default();
        *count = count.saturating_add(1);
    }

    /// A chunk that loses its last handle before it is written never gets a file.
    pub fn drop_handle(&mut self, digest: &Digest) {
        match self.handles.get_mut(digest) {
            Some(count @ 2..) => *count = count.saturating_sub(1),
            _ => {
                self.handles.remove(digest);
                self.fresh.remove(digest);
                self.may_have_unused |= self.written.contains(digest);
            }
        }
    }

    pub fn mark_written(&mut self, digest: Digest, bytes: usize) {
        (self.on_progress)();
        self.written_bytes = self.written_bytes.saturating_add(bytes as u64);
        self.written.insert(digest);
        self.fresh.mark_written(digest);
    }

    /// Reads a part, if it is in memory.
    pub fn read_from_memory(&self, digest: Digest, range: Range<usize>) -> Option<Result<Bytes, Error>> {
        match self.fresh.get(&digest) {
            Some(bytes) => Some(bytes.read(range)),
            None => self.last_pages.get(&digest, &range).or_else(|| self.cache.get(&(digest, range)).cloned()).map(Ok),
        }
    }

    /// Caches a part that was read from its file.
    pub fn remember(&mut self, digest: Digest, range: Range<usize>, bytes: Bytes) {
        self.cache_misses = self.cache_misses.saturating_add(1);
        self.cache.insert((digest, range), bytes);
    }

    /// Records a failed read. A file that is at fault is set aside, so that the next start fetches the chunk again. It is not removed,
    /// because it may be the last copy.
    pub fn fail(&mut self, disk: &mut dyn Disk, digest: &Digest, error: DiskError) -> Error {
        let unreadable = Error::Unreadable(error.to_string());
        let file = format::name(digest);
        let gone = if error.source.kind() == ErrorKind::NotFound {
            Ok(())
        } else if error.is_damage() {
            let renamed = disk.rename(&file, &format!("{file}{}", format::DAMAGED_SUFFIX));
            // The failed rename, and not the damage, is what keeps the replica from repairing itself.
            renamed.map_err(|cause| DiskError::new("set aside the damaged file", &file, io::Error::other(cause.source)))
        } else {
            Err(copy(&error))
        };
        if gone.is_ok() {
            self.written.remove(digest);
        }
        self.failure.get_or_insert(gone.err().unwrap_or_else(|| lost(digest, error.source.to_string())));
        unreadable
    }

    pub fn check(&self) -> Result<(), DiskError> {
        self.failure.as_ref().map_or(Ok(()), |error| Err(copy(error)))
    }
}

/// An error with the same text and kind, because an I/O error cannot be cloned.
pub fn copy(error: &DiskError) -> DiskError {
    let reason = error.source.to_string();
    let source =
        if error.is_lost_chunk() { io::Error::other(LostChunk(reason)) } else { io::Error::new(error.source.kind(), reason) };
    DiskError::new(error.operation, &error.file, source)
}

/// The cause of an error after which a chunk has no file.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct LostChunk(String);

fn lost(digest: &Digest, reason: String) -> DiskError {
    DiskError::new("read", &format::name(digest), io::Error::other(LostChunk(reason)))
}

/// The cause of the error that ends a run so that the replica starts from its repaired snapshot.
#[derive(Debug, thiserror::Error)]
#[error("its missing files have been fetched, and the replica must start again")]
struct Repaired;

impl DiskError {
    #[doc(hidden)]
    pub fn repaired() -> Self {
        Self::new("load", "the newest snapshot", io::Error::other(Repaired))
    }

    /// Whether the missing chunk files of a snapshot are back. A replica that starts again continues from that snapshot.
    pub fn is_repaired(&self) -> bool {
        self.source.get_ref().is_some_and(|cause| cause.is::<Repaired>())
    }

    /// Whether a chunk file was missing, or was damaged and has been set aside. A replica that starts again fetches the chunk from
    /// its peers.
    pub fn is_lost_chunk(&self) -> bool {
        self.source.get_ref().is_some_and(|cause| cause.is::<LostChunk>())
    }
}
