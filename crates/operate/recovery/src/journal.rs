//! Reads a journal's records up to the first damage.

use crate::commands::data::{data_directory, open_to_read};
use pbft_command::failure::Failure;
use pbft_message::codec;
use pbft_process::ExitCode;
use pbft_protocol::agreement::Record;
use pbft_storage::{Inspection, Journal, Location, OpenError};
use serde::Serialize;
use std::path::Path;

/// Location and description of damage in a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Damage {
    pub(super) file: String,
    /// `None` if the whole file is missing or belongs to another journal.
    pub(super) offset: Option<u64>,
    pub(super) reason: String,
}

/// Calls `on_record` for each record of a journal. The inner result is the journal's summary, or the first damage found.
pub(super) fn read(
    directory: &Path,
    mut on_record: impl FnMut(Location<'_>, &Record),
) -> Result<Result<Inspection, Damage>, Failure> {
    let mut undecodable = None;
    let read = Journal::inspect(open_to_read(directory)?, |location, bytes| match codec::decode::<Record>(bytes) {
        Ok(record) if undecodable.is_none() => on_record(location, &record),
        Ok(_) => {}
        Err(error) => {
            let (file, offset) = (location.file, location.offset);
            let reason = format!("{file}, offset {offset}: the record was written by another version, or altered: {error}");
            undecodable.get_or_insert(Damage { file: file.to_owned(), offset: Some(offset), reason });
        }
    });
    if let Some(damage) = undecodable {
        return Ok(Err(damage));
    }
    let damaged =
        |file: &String, offset, error: &OpenError| Ok(Err(Damage { file: file.clone(), offset, reason: error.to_string() }));
    match read {
        Ok(journal) => Ok(Ok(journal)),
        Err(error) => match &error {
            OpenError::Damaged { file, offset, .. } | OpenError::BrokenChain { file, offset } => {
                damaged(file, Some(*offset), &error)
            }
            OpenError::MissingSegment { file } | OpenError::Foreign { file, .. } => damaged(file, None, &error),
            OpenError::Empty => Err(Failure::configuration(format!("{}: {error}", data_directory(directory).display()))),
            OpenError::Format { .. } => Err(Failure::new(ExitCode::Configuration, "Format", error)),
            OpenError::Disk(_) => Err(Failure::io(error)),
        },
    }
}
