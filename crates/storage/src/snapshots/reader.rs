//! Streaming reader for snapshot files.

use super::SnapshotError;
use super::format::{self, FileDigest, Header};
use crate::fields::HeaderError;
use crate::{Damage, Disk, Identity};

/// Reads and checks a snapshot chunk by chunk. It accepts any file name and any owner.
#[derive(Debug)]
pub struct SnapshotReader<D> {
    disk: D,
    file: String,
    identity: Identity,
    sequence: u64,
    chunks: u32,
    remaining: u32,
    end: u64,
    /// The running digest; `None` once the whole file has been read.
    file_digest: Option<FileDigest>,
    header: Vec<u8>,
}

impl<D: Disk> SnapshotReader<D> {
    /// Opens the file and reads its header.
    pub fn open(mut disk: D, file: &str) -> Result<Self, SnapshotError> {
        let Header { identity, sequence, chunks } = read_header(&mut disk, file)?;
        let file_digest = Some(FileDigest::new());
        let end = format::HEADER as u64;
        let file = file.to_owned();
        let mut reader = Self { disk, file, identity, sequence, chunks, remaining: chunks, end, file_digest, header: Vec::new() };
        reader.header = reader.read_chunk()?;
        Ok(reader)
    }

    /// The replica and cluster that the snapshot belongs to.
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The last sequence number executed in this state.
    pub const fn sequence(&self) -> u64 {
        self.sequence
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
        let header = Header { identity: self.identity, sequence: self.sequence, chunks: self.chunks };
        let rest = self.disk.read_at(&self.file, self.end, (format::DIGEST as u64).saturating_add(1))?;
        if rest != file_digest.finish(&header).as_bytes() {
            return Err(self.damaged(Damage::Digest));
        }
        Ok(None)
    }

    /// The error to report if the snapshot belongs to an unexpected replica or cluster.
    pub fn foreign(&self) -> SnapshotError {
        SnapshotError::Foreign { file: self.file.clone(), found: self.identity }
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

fn read_header<D: Disk>(disk: &mut D, file: &str) -> Result<Header, SnapshotError> {
    let bytes = disk.read_at(file, 0, format::HEADER as u64)?;
    let file = file.to_owned();
    Header::decode(&bytes).map_err(|error| match error {
        HeaderError::Format(found) => SnapshotError::Format { file, found, supported: format::FORMAT },
        HeaderError::Damaged => SnapshotError::Damaged { file, offset: 0, damage: Damage::Header },
    })
}
