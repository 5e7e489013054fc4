//! Saves a diverged state for later investigation (R9).

use crate::snapshots::lazy_chunks;
use pbft_message::{SequenceNumber, StableCertificate};
use pbft_protocol::execution::FrozenState;
use pbft_storage::{Disk, DiskError, Identity, SnapshotError, write_snapshot};
use std::io;

/// The file name prefix of a diverged state.
const PREFIX: &str = "diverged-";

/// Atomically saves a state that differs from the certified one as `diverged-<sequence>.bin`, in the snapshot format and with the
/// certificate that it contradicts. Returns the file name, or `None` if such a file exists: only the first is kept.
pub fn keep_for_forensics<D: Disk>(
    disk: &mut D,
    owner: &Identity,
    state: &FrozenState,
    certificate: &StableCertificate,
) -> Result<Option<String>, SnapshotError> {
    let is_kept = |file: &String| file.starts_with(PREFIX) && file.ends_with(".bin");
    if disk.list()?.iter().any(is_kept) {
        return Ok(None);
    }
    let sequence = certificate.sequence.0;
    let file = format!("{PREFIX}{sequence:020}.bin");
    let unreadable = |error| DiskError { operation: "read", file: "the state".to_owned(), source: io::Error::other(error) };
    let chunks = lazy_chunks(state).map(|(_, supply)| Ok(supply().read_all().map_err(unreadable)?.into()));
    write_snapshot(disk, &file, (owner, sequence), &state.header(certificate, &[]), chunks)?;
    Ok(Some(file))
}

/// Removes the diverged states from before a purge, because they hold its data (R39). Returns the names of their files.
pub fn discard_forensics<D: Disk>(disk: &mut D, purge: SequenceNumber) -> Result<Vec<String>, DiskError> {
    // The numbers have a fixed width, so the names sort as they do.
    let limit = format!("{PREFIX}{:020}", purge.0);
    let mut files = disk.list()?;
    files.retain(|file| file.starts_with(PREFIX) && *file < limit);
    for file in &files {
        disk.remove(file)?;
    }
    Ok(files)
}
