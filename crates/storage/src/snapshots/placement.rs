//! Writes a state that is kept on disk, and decides for each chunk whether it gets a file of its own.

use super::SnapshotError;
use super::format::{self, Item, MIN_FILE_BYTES};
use super::reader::unusable_file;
use super::writer::{with_attachments, write_file};
use crate::chunk_files::chunk_file_name;
use crate::{ChunkFiles, Disk, DiskError, Identity};
use pbft_chunkmap::{Chunk, chunk_digest};
use pbft_crypto::Digest;
use std::collections::BTreeSet;
use std::io;
use std::iter::once_with;

/// The places to which [`write_stored`] wrote a state's chunks.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    pub(super) inline_bytes: u64,
    pub(super) references: BTreeSet<Digest>,
}

impl Placement {
    /// Removes the chunk files that the written state does not need.
    pub fn remove_others(&self, files: &ChunkFiles) -> Result<(), DiskError> {
        files.remove_unused(&self.references)
    }
}

/// Like [`write_backup`](crate::write_backup), for a state that is kept on disk.
///
/// Large chunks go to `files`, which must belong to the same directory. Without `files`, all go into the one file. Each chunk is given
/// as its digest and a function that supplies it, which is not called if `files` already has the chunk.
pub fn write_stored<D: Disk>(
    (disk, files): (&mut D, Option<&ChunkFiles>),
    file: &str,
    origin: (&Identity, u64),
    (header, attachments): (&[u8], Vec<Vec<u8>>),
    chunks: impl IntoIterator<Item = (Digest, impl FnOnce() -> Chunk)>,
) -> Result<Placement, SnapshotError> {
    let items = chunks.into_iter().map(|(digest, supply)| place(files, digest, supply));
    write_items((disk, files), file, origin, with_attachments(header, attachments), items)
}

pub(super) fn write_items<D: Disk>(
    (disk, files): (&mut D, Option<&ChunkFiles>),
    file: &str,
    origin: (&Identity, u64),
    leading: Vec<Vec<u8>>,
    items: impl Iterator<Item = Result<Item, SnapshotError>>,
) -> Result<Placement, SnapshotError> {
    let mut placement = Placement::default();
    let encoded = items.map(|item| {
        let item = item?;
        match &item {
            Item::Inline(bytes) => placement.inline_bytes = placement.inline_bytes.saturating_add(bytes.len() as u64),
            Item::InFile(digest) => _ = placement.references.insert(*digest),
        }
        Ok(item.encode())
    });
    // The chunk files must be durable before the snapshot gets its name.
    let sync = once_with(|| files?.sync().err()).flatten().map(|error| Err(error.into()));
    write_file(disk, file, origin, (format::FORMAT_WITH_REFERENCES, leading), encoded.chain(sync))?;
    Ok(placement)
}

/// Decides where a chunk is saved, and writes its file if it gets one.
fn place(files: Option<&ChunkFiles>, digest: Digest, supply: impl FnOnce() -> Chunk) -> Result<Item, SnapshotError> {
    if files.map_or(Ok(false), |files| files.persist(digest))? {
        return Ok(Item::InFile(digest));
    }
    let bytes = supply().read_all().map_err(|error| {
        // The error of the files themselves says whether the replica can fetch the chunk again.
        let own = files.and_then(|files| files.check().err());
        own.unwrap_or_else(|| DiskError::new("copy", &chunk_file_name(&digest), io::Error::other(error)))
    })?;
    // Checksums do not expose a forged source, and a file's name is trusted when a snapshot is loaded.
    if chunk_digest(&bytes) != digest {
        return Err(unusable_file(&digest));
    }
    match files.filter(|_| bytes.len() >= MIN_FILE_BYTES) {
        Some(files) => Ok(files.write(digest, &bytes).map(|()| Item::InFile(digest))?),
        None => Ok(Item::Inline(bytes.into())),
    }
}
