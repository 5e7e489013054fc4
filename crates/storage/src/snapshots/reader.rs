//! Streaming reader for snapshot files.

use super::error::SnapshotError;
use super::format::{self, FileDigest, Header, Item, MIN_FILE_BYTES};
use super::read_ahead::ReadAhead;
use crate::chunk_files::{chunk_file_name, read_chunk_file};
use crate::fields::HeaderError;
use crate::{ChunkFiles, Damage, Disk, DiskError, Identity};
use pbft_chunkmap::{Bytes, Chunk, chunk_digest};
use pbft_crypto::Digest;
use std::io::ErrorKind;
use std::sync::Arc;

/// Reads and checks a snapshot chunk by chunk. It accepts any file name and any owner.
#[derive(Debug)]
pub struct SnapshotReader<D> {
    disk: D,
    file: String,
    fixed: Header,
    remaining: u32,
    end: u64,
    ahead: ReadAhead,
    /// The running digest; `None` once the whole file has been read.
    file_digest: Option<FileDigest>,
    header: Vec<u8>,
    attachments: Vec<Vec<u8>>,
    /// The place to which large chunks are unpacked.
    files: Option<ChunkFiles>,
}

impl<D: Disk> SnapshotReader<D> {
    /// Opens the file and reads its header and attachments.
    pub fn open(mut disk: D, file: &str) -> Result<Self, SnapshotError> {
        let fixed = read_header(&mut disk, file)?;
        let file_digest = Some(FileDigest::new());
        let end = format::HEADER as u64;
        let file = file.to_owned();
        let mut reader = Self {
            disk,
            file,
            remaining: fixed.chunks,
            fixed,
            end,
            ahead: ReadAhead::default(),
            file_digest,
            header: Vec::new(),
            attachments: Vec::new(),
            files: None,
        };
        reader.header = reader.read_chunk()?;
        if reader.fixed.format >= format::FORMAT_WITH_ATTACHMENTS {
            reader.read_attachments()?;
        }
        Ok(reader)
    }

    fn read_attachments(&mut self) -> Result<(), SnapshotError> {
        let count = self.read_chunk()?.try_into().map_err(|_| self.damaged(Damage::Chunk))?;
        for _ in 0..u64::from_le_bytes(count) {
            // Zeros read as empty chunks. Refusing those keeps a sparse file from filling the memory.
            let attachment = Some(self.read_chunk()?).filter(|attachment| !attachment.is_empty());
            self.attachments.push(attachment.ok_or_else(|| self.damaged(Damage::Chunk))?);
        }
        Ok(())
    }

    /// Removes and returns the attachments that were passed to [`write_backup`](crate::write_backup).
    pub fn take_attachments(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.attachments)
    }

    /// The replica and cluster that the snapshot belongs to.
    pub const fn identity(&self) -> &Identity {
        &self.fixed.identity
    }

    /// The last sequence number executed in this state.
    pub const fn sequence(&self) -> u64 {
        self.fixed.sequence
    }

    /// The opaque metadata saved with the state, such as the checkpoint certificate.
    pub fn header(&self) -> &[u8] {
        &self.header
    }

    /// Consumes the reader and returns its [`header`](Self::header).
    pub(crate) fn into_header(self) -> Vec<u8> {
        self.header
    }

    pub(super) const fn format(&self) -> u32 {
        self.fixed.format
    }

    /// Whether the file holds a state that is kept on disk, and so may be larger than memory.
    pub(crate) const fn is_stored(&self) -> bool {
        self.fixed.format == format::FORMAT_WITH_REFERENCES
    }

    /// Makes [`next_stored`](Self::next_stored) copy the large chunks of a state that is kept on disk to `files`. Chunks that are
    /// already there and intact are not copied again, so an interrupted copy resumes.
    #[must_use]
    pub fn unpacking_into(self, files: Option<&ChunkFiles>) -> Self {
        Self { files: files.filter(|_| self.is_stored()).cloned(), ..self }
    }

    /// Like [`next_chunk`](Self::next_chunk), but returns a handle, whose digest has been computed from the contents.
    ///
    /// After a damaged chunk file it still unpacks the remaining chunks, so that another source need only supply the rest.
    pub fn next_stored(&mut self) -> Result<Option<Chunk>, SnapshotError> {
        let next = self.next_unpacked();
        if self.files.is_some() && next.as_ref().is_err_and(SnapshotError::is_damaged_chunk) {
            self.unpack_rest()?;
        }
        match next? {
            Some(Item::Inline(chunk)) => Ok(Some(Arc::new(Bytes::from(chunk)))),
            Some(Item::InFile(digest)) => {
                self.files.as_ref().and_then(|files| files.get(digest)).map(Some).ok_or_else(|| unusable_file(&digest))
            }
            None => Ok(None),
        }
    }

    fn unpack_rest(&mut self) -> Result<(), SnapshotError> {
        loop {
            match self.next_unpacked() {
                Ok(None) => return Ok(()),
                Err(error) if !error.is_damaged_chunk() => return Err(error),
                _ => {}
            }
        }
    }

    /// The next chunk, or its digest if it is now in `files`.
    pub(super) fn next_unpacked(&mut self) -> Result<Option<Item>, SnapshotError> {
        let Some(files) = self.files.clone() else { return Ok(self.next_chunk()?.map(Item::Inline)) };
        let (digest, chunk) = match self.next_item()? {
            Some(Item::InFile(digest)) => (digest, None),
            Some(Item::Inline(chunk)) if chunk.len() >= MIN_FILE_BYTES => (chunk_digest(&chunk), Some(chunk)),
            small => return Ok(small),
        };
        if !files.has_intact(&digest) {
            files.write(digest, &chunk.map_or_else(|| self.read_file(&digest), Ok)?)?;
        }
        Ok(Some(Item::InFile(digest)))
    }

    /// Reads the next chunk, also if it is in a chunk file. Returns `None` after the last one, once the whole-file digest has been
    /// verified.
    pub fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        match self.next_item()? {
            Some(Item::Inline(chunk)) => Ok(Some(chunk)),
            Some(Item::InFile(digest)) => self.read_file(&digest).map(Some),
            None => Ok(None),
        }
    }

    fn read_file(&self, digest: &Digest) -> Result<Vec<u8>, SnapshotError> {
        let mut directory = self.disk.chunk_directory().ok_or_else(|| unusable_file(digest))?;
        read_chunk_file(&mut *directory, digest).map_err(|error| {
            if error.is_damage() || error.source.kind() == ErrorKind::NotFound { unusable_file(digest) } else { error.into() }
        })
    }

    /// Like [`next_chunk`](Self::next_chunk), but reads no chunk file.
    pub(super) fn next_item(&mut self) -> Result<Option<Item>, SnapshotError> {
        if let Some(remaining) = self.remaining.checked_sub(1) {
            self.remaining = remaining;
            let bytes = self.read_chunk()?;
            let item = if self.is_stored() { Item::decode(bytes) } else { Some(Item::Inline(bytes)) };
            return item.map(Some).ok_or_else(|| self.damaged(Damage::Chunk));
        }
        let Some(file_digest) = self.file_digest.take() else { return Ok(None) };
        let rest = read_at(&mut self.disk, &self.file, self.end, (format::DIGEST as u64).saturating_add(1))?;
        if rest != file_digest.finish(&self.fixed).as_bytes() {
            return Err(self.damaged(Damage::Digest));
        }
        Ok(None)
    }

    /// The error to report if the snapshot belongs to an unexpected replica or cluster.
    pub fn foreign(&self) -> SnapshotError {
        SnapshotError::Foreign { file: self.file.clone(), found: self.fixed.identity }
    }

    fn read_chunk(&mut self) -> Result<Vec<u8>, SnapshotError> {
        let header_length = format::CHUNK_HEADER as u64;
        let header = self.read(self.end, header_length)?;
        let length = format::chunk_length(&header).unwrap_or(0);
        let chunk = self.read(self.end.saturating_add(header_length), length)?;
        if format::chunk_header(&chunk).is_none_or(|expected| expected != *header) {
            return Err(self.damaged(Damage::Chunk));
        }
        self.end = self.end.saturating_add(header_length).saturating_add(length);
        if let Some(file_digest) = &mut self.file_digest {
            file_digest.add(&chunk);
        }
        Ok(chunk)
    }

    fn read(&mut self, offset: u64, length: u64) -> Result<Vec<u8>, SnapshotError> {
        self.ahead.read(&mut self.disk, &self.file, offset, length).map_err(|error| read_error(error, &self.file, offset))
    }

    fn damaged(&self, damage: Damage) -> SnapshotError {
        SnapshotError::Damaged { file: self.file.clone(), offset: self.end, damage }
    }
}

/// The error for a chunk file that is missing or damaged.
pub(super) fn unusable_file(digest: &Digest) -> SnapshotError {
    SnapshotError::Damaged { file: chunk_file_name(digest), offset: 0, damage: Damage::Chunk }
}

fn read_at(disk: &mut impl Disk, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, SnapshotError> {
    disk.read_at(file, offset, length).map_err(|error| read_error(error, file, offset))
}

/// An unreadable sector is damage, from which a replica recovers, and not a failure of the whole disk.
fn read_error(error: DiskError, file: &str, offset: u64) -> SnapshotError {
    if error.is_damage() { SnapshotError::Damaged { file: file.to_owned(), offset, damage: Damage::Chunk } } else { error.into() }
}

fn read_header<D: Disk>(disk: &mut D, file: &str) -> Result<Header, SnapshotError> {
    let newest_format = format::FORMAT_WITH_REFERENCES;
    let bytes = read_at(disk, file, 0, format::HEADER as u64)?;
    let file = file.to_owned();
    Header::decode(&bytes, newest_format).map_err(|error| match error {
        HeaderError::Format(found) => SnapshotError::Format { file, found, supported: newest_format },
        HeaderError::Damaged => SnapshotError::Damaged { file, offset: 0, damage: Damage::Header },
    })
}
