//! Writes a snapshot file, so that a crash leaves all of it or none.

use super::error::SnapshotError;
use super::format::{self, FileDigest, Header};
use crate::{Disk, Identity};

/// A snapshot being written is synced after this many bytes.
const MAX_UNSYNCED_BYTES: usize = 2 << 20;
/// Chunks are buffered up to this size before a write, because a state has thousands of small ones.
const WRITE_BUFFER_BYTES: usize = 8 << 10;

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
    let (header, attachments) = header;
    let leading = if attachments.is_empty() {
        (format::FORMAT, vec![header.to_vec()])
    } else {
        (format::FORMAT_WITH_ATTACHMENTS, with_attachments(header, attachments))
    };
    write_file(disk, file, origin, leading, chunks)
}

/// The leading chunks of formats 2 and 3.
pub(super) fn with_attachments(header: &[u8], attachments: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    [header.to_vec(), (attachments.len() as u64).to_le_bytes().to_vec()].into_iter().chain(attachments).collect()
}

/// Writes a file of any format. The `leading` chunks come first, and are not counted in the header.
pub(super) fn write_file<D: Disk>(
    disk: &mut D,
    file: &str,
    origin: (&Identity, u64),
    leading: (u32, Vec<Vec<u8>>),
    chunks: impl IntoIterator<Item = Result<Vec<u8>, SnapshotError>>,
) -> Result<(), SnapshotError> {
    let temporary = format::temporary_name(file);
    match write_contents(disk, &temporary, origin, leading, chunks) {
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
    (format, leading): (u32, Vec<Vec<u8>>),
    chunks: impl IntoIterator<Item = Result<Vec<u8>, SnapshotError>>,
) -> Result<(), SnapshotError> {
    let too_large = || SnapshotError::TooLarge { sequence };
    disk.create(file)?;
    let mut end = format::HEADER as u64;
    let mut file_digest = FileDigest::new();
    let mut written = 0u32;
    let mut unsynced = 0_usize;
    let mut buffer = Vec::new();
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
