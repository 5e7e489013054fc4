//! Reads and checks the journal of a stopped replica, without changing it. Signatures are not checked.

use crate::data::{data_directory, open_to_read};
use crate::error::Error;
use pbft_message::{View, codec};
use pbft_protocol::agreement::Record;
use pbft_replica::NeededSnapshot;
use pbft_storage::{Inspection, Journal, Location, OpenError, SnapshotError};
use serde::Serialize;
use std::io::ErrorKind;
use std::path::Path;

/// Location and description of damage in a journal, or in the snapshot that it needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Damage {
    /// The file's name in the data directory.
    pub file: String,
    /// `None` if the whole file is missing or belongs to another journal.
    pub offset: Option<u64>,
    /// The description, which includes the location.
    pub reason: String,
}

/// The result of [`verify`].
#[derive(Debug)]
pub struct Report {
    /// The number of records before any damage.
    pub records: u64,
    /// The highest view in these records.
    pub newest_view: Option<View>,
    /// The journal's summary, or `None` if the journal itself is damaged.
    pub journal: Option<Inspection>,
    /// The first damage found.
    pub damage: Option<Damage>,
}

/// Checks that the journal in a home or data directory is intact, and that no snapshot that it needs is missing or damaged.
pub fn verify(directory: &Path) -> Result<Report, Error> {
    let mut report = Report { records: 0, newest_view: None, journal: None, damage: None };
    let mut needed = NeededSnapshot::default();
    let read = read(directory, |_, record| {
        report.records = report.records.saturating_add(1);
        report.newest_view = report.newest_view.max(view(record));
        needed.read(record);
    })?;
    match read {
        Ok(journal) => {
            if let Err(error) = needed.check(open_to_read(directory)?, &journal) {
                report.damage = Some(snapshot_damage(error)?);
            }
            report.journal = Some(journal);
        }
        Err(damage) => report.damage = Some(damage),
    }
    Ok(report)
}

/// Calls `on_record` for each record before any damage. The inner result is the journal's summary, or the first damage found.
pub fn read(directory: &Path, mut on_record: impl FnMut(Location<'_>, &Record)) -> Result<Result<Inspection, Damage>, Error> {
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
            OpenError::Empty => Err(Error::NoJournal(data_directory(directory))),
            OpenError::Format { .. } => Err(Error::JournalFormat(error)),
            OpenError::Disk(_) => Err(Error::Backup(error.into())),
        },
    }
}

fn snapshot_damage(error: SnapshotError) -> Result<Damage, Error> {
    let (file, offset) = match &error {
        SnapshotError::Damaged { file, offset, .. } => (file, Some(*offset)),
        SnapshotError::Foreign { file, .. } => (file, None),
        SnapshotError::Disk(missing) if missing.source.kind() == ErrorKind::NotFound => (&missing.file, None),
        SnapshotError::Format { .. } => return Err(Error::SnapshotFormat(error)),
        _ => return Err(Error::SnapshotIo(error)),
    };
    Ok(Damage { file: file.clone(), offset, reason: error.to_string() })
}

/// The view that a record refers to, if any.
fn view(record: &Record) -> Option<View> {
    match record {
        Record::Opened(view) => Some(*view),
        Record::PrePrepare(header) => Some(header.view),
        Record::Prepare(prepare) => Some(prepare.view),
        Record::Prepared(certificate) => Some(certificate.view),
        Record::Commit(commit) => Some(commit.view),
        Record::Committed(certificate) => Some(certificate.view),
        Record::ViewChange(change) => Some(change.view),
        Record::NewView(new_view) => Some(new_view.view),
        Record::Body(_) | Record::Checkpoint(_) | Record::Stable(_) | Record::Evidence(_) => None,
        Record::Halted(_) | Record::FastPath | Record::Learner | Record::Repair | Record::Repaired => None,
        Record::HandOff(_) | Record::PastEvidence(..) | Record::Withdrawn(_) => None,
    }
}
