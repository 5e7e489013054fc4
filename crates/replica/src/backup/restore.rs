//! Restores a verified backup into a replica's data directory.

use super::contents::BackupContents;
use super::{BackupError, read_records};
use crate::committed_batch::CommittedBatch;
use crate::epoch_log::{EpochCursor, hand_off_in};
use crate::snapshots::{checked, choose_snapshot, commits_all};
use pbft_crypto::Digest;
use pbft_message::{Epoch, NULL_DIGEST, SequenceNumber, StableCertificate, Verified, batch_digest, codec};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::saved_hand_offs;
use pbft_storage::{Disk, Identity, Journal, OpenError, SnapshotError, SnapshotReader, Snapshots, write_snapshot};
use std::collections::{BTreeMap, BTreeSet};

/// The file in which a home without a journal keeps restored records until it rejoins. Each chunk is one record.
const RESTORED_BATCHES: &str = "restored-batches.bin";

/// The kind of data directory that a snapshot was restored into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoredInto {
    /// A lagging replica that still has its journal. It keeps its recorded votes and continues to vote.
    Journal,
    /// A home without a journal. The replica can rejoin only as a learner (R16).
    NoJournal,
}

/// Restores the state of a snapshot, without any later batches. `certificate` must be the result of
/// [`verify_snapshot`](super::verify_snapshot) for it. See [`restore_backup`].
pub fn restore_snapshot<D: Disk, F: Disk>(
    disks: (D, D),
    identity: &Identity,
    snapshot: SnapshotReader<F>,
    certificate: &Verified<StableCertificate>,
) -> Result<RestoredInto, BackupError> {
    let (certificate, hand_offs) = (Some((**certificate).clone()), saved_hand_offs(snapshot.header()));
    restore_backup(
        disks,
        identity,
        snapshot,
        &BackupContents { certificate, hand_offs, batches: Vec::new(), later_certificate: None },
    )
}

/// Adds the parts of a backup that a data directory lacks. `contents` must be the result of
/// [`verify_backup`](super::verify_backup) for `file`. The two disks are handles to the same directory.
///
/// As in a state transfer, the state is durable before its certificate is journalled, and the batches follow in order (R14). After
/// a crash the replica has a prefix of the backup, and the call can be repeated.
pub fn restore_backup<D: Disk, F: Disk>(
    (mut journal_disk, mut snapshot_disk): (D, D),
    identity: &Identity,
    file: SnapshotReader<F>,
    contents: &BackupContents,
) -> Result<RestoredInto, BackupError> {
    if file.identity().cluster != identity.cluster {
        return Err(file.foreign().into());
    }
    let (records, journal) = match read_records(&mut journal_disk) {
        Ok((_, records)) => (records, Some(Journal::open(journal_disk, identity, |_, _| {})?.0)),
        Err(BackupError::Journal(OpenError::Empty)) => (restored_records(&mut journal_disk, identity)?, None),
        Err(error) => return Err(error),
    };
    check_compatible(&records, contents)?;
    let mut cursor = EpochCursor::default();
    let epoch = records.iter().fold(Epoch(0), |_, record| cursor.advance(record));
    let hand_offs = contents.hand_offs.iter().filter(|hand_off| hand_off.epoch() >= epoch);
    let hand_offs = hand_offs.map(|hand_off| Record::HandOff(Box::new(hand_off.clone())));
    // A journal takes no certificates of an epoch that it has left, so it gets only the state from such a backup.
    let is_current = epoch.0 <= contents.hand_offs.len() as u64;
    let mut snapshots = Snapshots::open(&mut snapshot_disk, identity)?;
    let readable = SequenceNumber(choose_snapshot(&mut snapshots, checked)?.0.unwrap_or(0));
    let stable = records.iter().filter_map(|record| if let Record::Stable(stable) = record { Some(stable.sequence) } else { None });
    let (stable, checkpoint) = (stable.max().unwrap_or_default(), contents.checkpoint());
    // Across a change of epoch the journal's certificates may be void, so they prove nothing.
    let is_same_epoch = contents.hand_offs.last().is_none_or(|last| last.end() <= readable);
    let needs_state = if is_same_epoch { !commits_all(&records, readable.0, checkpoint.0) } else { readable < checkpoint };
    let missing = if is_current { missing_batches(&records, readable, contents)? } else { Vec::new() };
    if !needs_state && missing.is_empty() {
        return Err(BackupError::NotNewer { here: stable.max(readable), offered: contents.last_sequence() });
    }
    if needs_state {
        snapshots.adopt(file)?;
        snapshots.keep_newest(2, checkpoint.0)?;
    }
    let certificate =
        contents.certificate.clone().filter(|_| is_current && (needs_state || checkpoint > stable)).map(Record::Stable);
    // As in a compaction point, the newest stable checkpoint precedes the batches, which may reach beyond the state's log window.
    let later =
        contents.later_certificate.clone().filter(|later| !missing.is_empty() && later.sequence > stable).map(Record::Stable);
    let added = hand_offs.chain(certificate).chain(later).chain(missing.iter().copied().flat_map(CommittedBatch::records));
    if let Some(mut journal) = journal {
        append(&mut journal, added)?;
        return Ok(RestoredInto::Journal);
    }
    if !missing.is_empty() {
        let chunks = records.into_iter().chain(added).map(|record| Ok(codec::encode(&record)));
        write_snapshot(&mut snapshot_disk, RESTORED_BATCHES, (identity, contents.last_sequence().0), &[], chunks)?;
    }
    Ok(RestoredInto::NoJournal)
}

/// Copies the batches that were restored into the journal-less directory `data` to a learner's new journal. Returns the name of
/// the file that held them, which can be removed once the journal is in place.
pub fn import_restored_batches<D: Disk, J: Disk>(
    mut data: D,
    identity: &Identity,
    journal: &mut Journal<J>,
) -> Result<Option<&'static str>, BackupError> {
    let records = restored_records(&mut data, identity)?;
    let file = (!records.is_empty()).then_some(RESTORED_BATCHES);
    append(journal, records.into_iter())?;
    Ok(file)
}

fn append<D: Disk>(journal: &mut Journal<D>, mut records: impl Iterator<Item = Record>) -> Result<(), BackupError> {
    Ok(records.try_for_each(|record| journal.commit(&[codec::encode(&record)]))?)
}

fn restored_records<D: Disk>(disk: &mut D, identity: &Identity) -> Result<Vec<Record>, BackupError> {
    if !disk.list().map_err(SnapshotError::from)?.iter().any(|file| file == RESTORED_BATCHES) {
        return Ok(Vec::new());
    }
    let (mut reader, mut records) = (SnapshotReader::open(disk, RESTORED_BATCHES)?, Vec::new());
    if reader.identity() != identity {
        return Err(reader.foreign().into());
    }
    while let Some(chunk) = reader.next_chunk()? {
        records.push(codec::decode(&chunk).map_err(|_| BackupError::Record { file: RESTORED_BATCHES.to_owned(), offset: 0 })?);
    }
    Ok(records)
}

/// Refuses a replica that has halted, or that signed another state at the backup's checkpoint.
fn check_compatible(records: &[Record], contents: &BackupContents) -> Result<(), BackupError> {
    let (mut halted, mut diverged) = (None, None);
    for record in records {
        match (record, contents.certificate()) {
            (Record::Halted(alarm), _) => halted = Some(*alarm),
            (Record::Repaired, _) => halted = None,
            (Record::Checkpoint(own), Some(stable)) if own.sequence == stable.sequence && own.digest != stable.digest => {
                diverged = Some(stable.sequence);
            }
            (Record::Withdrawn(last), _) => diverged = diverged.filter(|sequence| sequence > last),
            _ => {}
        }
    }
    if let Some(sequence) = diverged {
        return Err(BackupError::Diverged(sequence));
    }
    halted.map_or(Ok(()), |alarm| Err(BackupError::Halted(alarm)))
}

/// The backup's batches above `snapshot` that cannot be replayed from `records`. Fails if those have another batch committed.
fn missing_batches<'a>(
    records: &[Record],
    snapshot: SequenceNumber,
    contents: &'a BackupContents,
) -> Result<Vec<&'a CommittedBatch>, BackupError> {
    let (mut committed, mut bodies) = (BTreeMap::<SequenceNumber, Digest>::new(), BTreeSet::from([NULL_DIGEST]));
    let mut start = SequenceNumber::GENESIS;
    for record in records {
        match record {
            Record::Committed(certificate) => _ = committed.insert(certificate.sequence, certificate.digest),
            Record::Body(body) => _ = bodies.insert(batch_digest(body)),
            _ => {}
        }
        // What an epoch ordered beyond its end is void (R22).
        if let Some(hand_off) = hand_off_in(record).filter(|hand_off| hand_off.end() > start) {
            start = hand_off.end();
            committed.retain(|sequence, _| *sequence <= start);
        }
    }
    if contents.hand_offs.last().is_some_and(|last| last.end() > start) {
        committed.clear();
    }
    let mut missing = Vec::new();
    for batch in contents.batches.iter().filter(|batch| batch.certificate.sequence > snapshot) {
        match committed.get(&batch.certificate.sequence) {
            Some(digest) if *digest != batch.certificate.digest => return Err(BackupError::Diverged(batch.certificate.sequence)),
            Some(digest) if bodies.contains(digest) => {}
            _ => missing.push(batch),
        }
    }
    Ok(missing)
}
