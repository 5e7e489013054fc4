//! Reads the journal of a replica that may be running.

use super::error::BackupError;
use pbft_message::codec;
use pbft_protocol::agreement::Record;
use pbft_storage::{Disk, Inspection, Journal};

pub(crate) fn read_records<D: Disk>(disk: D) -> Result<(Inspection, Vec<Record>), BackupError> {
    let mut records = Vec::new();
    let mut undecoded = None;
    let journal = Journal::inspect(disk, |location, bytes| match codec::decode::<Record>(bytes) {
        Ok(record) => records.push(record),
        Err(_) => drop(undecoded.get_or_insert((location.file.to_owned(), location.offset))),
    })?;
    match undecoded {
        Some((file, offset)) => Err(BackupError::Record { file, offset }),
        None => Ok((journal, records)),
    }
}
