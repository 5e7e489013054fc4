//! `pbft journal`: read-only inspection of a stopped replica's journal.

mod dump;
mod record;
mod verify;

use super::data::{data_directory, open_to_read};
use crate::failure::Failure;
use pbft_message::codec;
use pbft_node::ExitCode;
use pbft_protocol::agreement::Record;
use pbft_storage::{Inspection, Journal, Location, OpenError};
use serde::Serialize;
use std::path::Path;

/// Verify or print the journal of a stopped replica, without changing it.
#[derive(clap::Args)]
pub struct JournalCommand {
    #[command(subcommand)]
    command: JournalSubcommand,
}

#[derive(clap::Subcommand)]
enum JournalSubcommand {
    /// Check that the journal is intact and that no file of it, or snapshot that it needs, is missing.
    ///
    /// Signatures are not checked here; `pbftd check` and every start check them. An old copy of a whole directory is intact too.
    ///
    /// Exit code 0 if the replica can resume from its data, 1 if acknowledged records or the snapshot are damaged or missing (the
    /// output gives the location).
    #[command(after_help = "Examples:\n  pbft journal verify net/replica-0\n  pbft journal verify net/replica-0/data -o json")]
    Verify(verify::Verify),
    /// Print the records, oldest first, as one JSON object per line with the segment file and offset.
    ///
    /// If the journal is damaged, the records before the damage are printed, the damage is reported on standard error, and the
    /// exit code is 1.
    #[command(after_help = "Examples:\
            \n  pbft journal dump net/replica-0\
            \n  pbft journal dump net/replica-0 | jq 'select(.kind == \"commit\")'")]
    Dump(dump::Dump),
}

impl JournalCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            JournalSubcommand::Verify(command) => command.run(),
            JournalSubcommand::Dump(command) => command.run(),
        }
    }
}

/// Location and description of damage in a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Damage {
    file: String,
    /// `None` if the whole file is missing or belongs to another journal.
    offset: Option<u64>,
    reason: String,
}

/// Calls `on_record` for each record of a journal. The inner result is the journal's summary, or the first damage found.
fn read(directory: &Path, mut on_record: impl FnMut(Location<'_>, &Record)) -> Result<Result<Inspection, Damage>, Failure> {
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
