//! Saves a diverged state for later investigation (R9).

use crate::snapshots::lazy_chunks;
use pbft_message::StableCertificate;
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
