//! Snapshots of a state that is kept on disk. They refer to its chunk files, so saving one costs only what has changed.

use super::format::{self, Item};
use super::placement::write_stored;
use super::reader::unusable_file;
use super::{SnapshotError, Snapshots};
use crate::fetched::{LostFiles, is_fetching_beyond};
use crate::{ChunkFiles, Damage, Disk};
use pbft_chunkmap::{Bytes, Chunk};
use pbft_crypto::Digest;
use std::collections::BTreeSet;
use std::iter::from_fn;
use std::sync::Arc;

/// The contents of a snapshot, with handles to the chunks that are in files.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoredSnapshot {
    /// The last sequence number executed in this state.
    pub sequence: u64,
    /// Opaque metadata from the caller, such as the checkpoint certificate.
    pub header: Vec<u8>,
    /// The state, in chunks.
    pub chunks: Vec<Chunk>,
}

impl<D: Disk> Snapshots<D> {
    /// The place for the chunks of a state that is kept on disk, if there is one.
    pub const fn chunk_files(&self) -> Option<&ChunkFiles> {
        self.files.as_ref()
    }

    /// Saves a snapshot durably, with its large chunks in chunk files, as [`write_stored`] does. Returns the size of the chunks that are
    /// in the snapshot's own file.
    pub fn save_stored(
        &mut self,
        sequence: u64,
        header: &[u8],
        chunks: impl IntoIterator<Item = (Digest, impl FnOnce() -> Chunk)>,
    ) -> Result<u64, SnapshotError> {
        let (place, origin) = ((&mut self.disk, self.files.as_ref()), (&self.identity, sequence));
        let placement = write_stored(place, &format::name(sequence), origin, (header, Vec::new()), chunks)?;
        self.references.insert(sequence, placement.references);
        Ok(placement.inline_bytes)
    }

    /// Like [`load`](Self::load), but trusts no chunk file, and copies the large chunks of a state that is kept on disk to `files`.
    /// It copies the intact ones even if a chunk file is damaged, so that another source need only supply the rest.
    pub fn unpack(&mut self, sequence: u64, files: Option<&ChunkFiles>) -> Result<StoredSnapshot, SnapshotError> {
        let mut reader = self.reader(sequence)?.unpacking_into(files);
        let chunks = from_fn(|| reader.next_stored().transpose()).collect::<Result<_, _>>()?;
        Ok(StoredSnapshot { sequence, header: reader.into_header(), chunks })
    }

    /// Checks the snapshot's own file if it belongs to a state that is kept on disk. [`ChunkFiles::scrub`] checks the chunk files.
    pub fn scrub(&mut self, sequence: u64) -> Result<(), SnapshotError> {
        if !self.list()?.contains(&sequence) {
            return Err(SnapshotError::Damaged { file: format::name(sequence), offset: 0, damage: Damage::Header });
        }
        self.read_references(sequence).map(drop)
    }

    /// Like [`load`](Self::load), but only checks that the chunk files exist.
    pub fn load_stored(&mut self, sequence: u64) -> Result<StoredSnapshot, SnapshotError> {
        let files = self.files.clone().map_or_else(|| ChunkFiles::open_to_read(&mut self.disk), |files| Ok(Some(files)))?;
        let mut references = BTreeSet::new();
        let mut reader = self.reader(sequence)?;
        let chunks = from_fn(|| reader.next_item().transpose()).map(|item| match item? {
            Item::Inline(bytes) => Ok(Arc::new(Bytes::from(bytes)) as Chunk),
            Item::InFile(digest) => {
                references.insert(digest);
                files.as_ref().and_then(|files| files.get(digest)).ok_or_else(|| unusable_file(&digest))
            }
        });
        let chunks = chunks.collect::<Result<_, _>>()?;
        let header = reader.into_header();
        self.references.insert(sequence, references);
        Ok(StoredSnapshot { sequence, header, chunks })
    }

    /// The chunk files that the newest snapshot lacks.
    #[doc(hidden)]
    pub fn lost_files(&mut self) -> Result<Option<LostFiles>, SnapshotError> {
        let Some((sequence, files)) = self.list()?.pop().zip(self.files.clone()) else { return Ok(None) };
        let digests: BTreeSet<Digest> = self.references_of(sequence)?.difference(&files.digests()).copied().collect();
        Ok((!digests.is_empty()).then_some(LostFiles { sequence, digests }))
    }

    /// Removes the chunk files that no snapshot or handle needs. `saved` is the sequence number of the newest snapshot. Any file may
    /// be part of a later state that is being fetched, so none is removed until the transfer has that state's outline.
    pub fn remove_unused_chunks(&mut self, saved: u64) -> Result<(), SnapshotError> {
        let Some(files) = self.files.clone().filter(|files| files.counts().files > 0) else { return Ok(()) };
        if !files.has_wanted() && is_fetching_beyond(&mut self.disk, saved)? {
            return Ok(());
        }
        let (sequences, mut referenced) = (self.list()?, BTreeSet::new());
        self.references.retain(|sequence, _| sequences.contains(sequence));
        for sequence in sequences {
            referenced.extend(self.references_of(sequence)?);
        }
        Ok(files.remove_unused(&referenced)?)
    }

    /// The size of a snapshot's file, and of its chunk files that the `other` snapshot does not share.
    pub(super) fn size_beyond(&mut self, sequence: u64, other: u64) -> Result<u64, SnapshotError> {
        let (own, shared) = (self.references_of(sequence)?, self.references_of(other)?);
        let in_files = self.files.as_ref().map_or(0, |files| files.size_of(own.difference(&shared)));
        Ok(self.disk.size(&format::name(sequence))?.saturating_add(in_files))
    }

    /// The chunk files of a snapshot. One whose own file is corrupt needs none.
    pub(super) fn references_of(&mut self, sequence: u64) -> Result<BTreeSet<Digest>, SnapshotError> {
        if let Some(known) = self.references.get(&sequence) {
            return Ok(known.clone());
        }
        let references = match self.read_references(sequence) {
            Err(error @ SnapshotError::Disk(_)) => return Err(error),
            read => read.unwrap_or_default(),
        };
        self.references.insert(sequence, references.clone());
        Ok(references)
    }

    fn read_references(&mut self, sequence: u64) -> Result<BTreeSet<Digest>, SnapshotError> {
        let (mut reader, mut references) = (self.reader(sequence)?, BTreeSet::new());
        while reader.is_stored()
            && let Some(item) = reader.next_item()?
        {
            if let Item::InFile(digest) = item {
                references.insert(digest);
            }
        }
        Ok(references)
    }
}
