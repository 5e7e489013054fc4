//! Streaming reader for snapshot files.

use super::error::SnapshotError;
use super::format::{self, FileDigest, Header};
use crate::fields::HeaderError;
use crate::{Damage, Disk, Identity};

/// Reads and checks a snapshot chunk by chunk. It accepts any file name and any owner.
#[derive(Debug)]
pub struct SnapshotReader<D> {
    disk: D,
    file: String,
    fixed: Header,
    remaining: u32,
    end: u64,
    /// The running digest; `None` once the whole file has been read.
    file_digest: Option<FileDigest>,
    header: Vec<u8>,
    attachments: Vec<Vec<u8>>,
}

impl<D: Disk> SnapshotReader<D> {
    /// Opens the file and reads its header and attachments.
    pub fn open(disk: D, file: &str) -> Result<Self, SnapshotError> {
        Self::open_up_to(disk, file, format::FORMAT_WITH_ATTACHMENTS)
    }

    pub(super) fn open_up_to(mut disk: D, file: &str, newest_format: u32) -> Result<Self, SnapshotError> {
        let fixed = read_header(&mut disk, file, newest_format)?;
        let file_digest = Some(FileDigest::new());
        let end = format::HEADER as u64;
        let file = file.to_owned();
        let mut reader =
            Self { disk, file, remaining: fixed.chunks, fixed, end, file_digest, header: Vec::new(), attachments: Vec::new() };
        reader.header = reader.read_chunk()?;
        if reader.fixed.format == format::FORMAT_WITH_ATTACHMENTS {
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
    pub fn into_header(self) -> Vec<u8> {
        self.header
    }

    /// Reads the next chunk. Returns `None` after the last one, once the whole-file digest has been verified.
    pub fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        if let Some(remaining) = self.remaining.checked_sub(1) {
            self.remaining = remaining;
            return self.read_chunk().map(Some);
        }
        let Some(file_digest) = self.file_digest.take() else { return Ok(None) };
        let rest = self.disk.read_at(&self.file, self.end, (format::DIGEST as u64).saturating_add(1))?;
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
        let header = self.disk.read_at(&self.file, self.end, header_length)?;
        let length = format::chunk_length(&header).unwrap_or(0);
        let chunk = self.disk.read_at(&self.file, self.end.saturating_add(header_length), length)?;
        if format::chunk_header(&chunk).is_none_or(|expected| expected != *header) {
            return Err(self.damaged(Damage::Chunk));
        }
        self.end = self.end.saturating_add(header_length).saturating_add(length);
        if let Some(file_digest) = &mut self.file_digest {
            file_digest.add(&chunk);
        }
        Ok(chunk)
    }

    fn damaged(&self, damage: Damage) -> SnapshotError {
        SnapshotError::Damaged { file: self.file.clone(), offset: self.end, damage }
    }
}

fn read_header<D: Disk>(disk: &mut D, file: &str, newest_format: u32) -> Result<Header, SnapshotError> {
    let bytes = disk.read_at(file, 0, format::HEADER as u64)?;
    let file = file.to_owned();
    Header::decode(&bytes, newest_format).map_err(|error| match error {
        HeaderError::Format(found) => SnapshotError::Format { file, found, supported: newest_format },
        HeaderError::Damaged => SnapshotError::Damaged { file, offset: 0, damage: Damage::Header },
    })
}
