//! Backup and restore: extracts a replica's newest stable state, verifies a snapshot against the genesis alone, and restores it
//! into a data directory.

use crate::snapshots::{choose_snapshot, commits_all};
use pbft_crypto::Digest;
use pbft_message::{
    Authenticator, Batch, CheckpointState, Proposal, SequenceNumber, StableCertificate, StatePart, Verified, View, codec,
};
use pbft_protocol::agreement::{Alarm, Record};
use pbft_protocol::execution::{
    Executor, FrozenState, InstallError, InstalledState, Ordered, OutOfOrder, SavedStateError, SnapshotVerifier,
};
use pbft_protocol::service::Service;
use pbft_storage::{Disk, Identity, Journal, JournalError, OpenError, SnapshotError, SnapshotReader, Snapshots};
use std::collections::BTreeMap;

/// An error creating, verifying or restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The journal could not be read.
    #[error(transparent)]
    Journal(#[from] OpenError),
    /// A record does not decode.
    #[error("{file}, offset {offset}: the record does not decode; it was written by another version, or altered")]
    Record {
        /// The journal segment's file name.
        file: String,
        /// The record's byte offset in the file.
        offset: u64,
    },
    /// A snapshot could not be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A snapshot does not match its certificate.
    #[error(transparent)]
    SavedState(#[from] SavedStateError),
    /// A snapshot belongs to another service.
    #[error(transparent)]
    Install(#[from] InstallError),
    /// The journal's batches are not consecutive.
    #[error(transparent)]
    OutOfOrder(#[from] OutOfOrder),
    /// No checkpoint is stable yet.
    #[error("no checkpoint is stable here yet: there is no certified state to be saved")]
    NothingStable,
    /// The journal could not be written.
    #[error(transparent)]
    Write(#[from] JournalError),
    /// The replica already has this state or a later one.
    #[error("the snapshot is at {offered}, but this home already has the stable checkpoint {here}: nothing was changed")]
    NotNewer {
        /// The replica's stable checkpoint.
        here: SequenceNumber,
        /// The snapshot's checkpoint.
        offered: SequenceNumber,
    },
    /// The replica has halted, and its data is kept for investigation.
    #[error("this replica stopped voting ({0}): its data is kept unchanged, and restoring a snapshot cannot repair it")]
    Halted(Alarm),
    /// The replica signed a different state at the snapshot's checkpoint.
    #[error(
        "this replica diverged: the state it signed at {0} is not the certified one, and restoring a snapshot cannot repair it"
    )]
    Diverged(SequenceNumber),
}

/// Computes the newest stable state of a data directory without modifying it.
///
/// Loads the newest intact snapshot and replays the journal on top of it, then returns the last state that has a certificate.
/// `service` must be in its initial state. The two disks are handles to the same directory.
pub fn newest_stable_state<D: Disk, S: Service>(
    (journal_disk, snapshot_disk): (D, D),
    service: S,
    authenticator: &Authenticator,
) -> Result<(FrozenState, StableCertificate), BackupError> {
    let (identity, records) = read_records(journal_disk)?;
    let genesis = authenticator.genesis().clone();
    let mut executor = match choose_snapshot(&mut Snapshots::of(snapshot_disk, &identity))? {
        (Some(snapshot), _) => {
            let saved = InstalledState::from_saved(&snapshot.header, snapshot.chunks, authenticator)?;
            Executor::restore(genesis, service, saved)?
        }
        (None, Some(damaged)) => return Err(damaged.into()),
        (None, None) => Executor::new(genesis, service),
    };
    let mut bodies: BTreeMap<Digest, Verified<Batch>> = BTreeMap::new();
    let mut committed: BTreeMap<SequenceNumber, Digest> = BTreeMap::new();
    let mut stable: BTreeMap<SequenceNumber, StableCertificate> = BTreeMap::new();
    for record in records {
        match record {
            Record::Body(body) => {
                if let Proposal::Valid(batch) = authenticator.verify_body(body) {
                    bodies.insert(batch.digest(), batch);
                }
            }
            Record::Committed(certificate) => drop(committed.insert(certificate.sequence, certificate.digest)),
            Record::Stable(certificate) => drop(stable.insert(certificate.sequence, certificate)),
            _ => {}
        }
    }
    while let Some(digest) = committed.get(&executor.executed().next()) {
        let sequence = executor.executed().next();
        let body = bodies.get(digest).cloned();
        if body.is_none() && *digest != pbft_message::NULL_DIGEST {
            break;
        }
        executor.execute(&Ordered { view: View(0), sequence, body })?;
        if let Some(Ok(certificate)) = stable.remove(&sequence).map(|certificate| authenticator.verify_stable(certificate)) {
            executor.stable(certificate);
        }
    }
    let newest = executor.servable().last().copied();
    newest.and_then(|sequence| executor.frozen(sequence)).ok_or(BackupError::NothingStable)
}

fn read_records<D: Disk>(disk: D) -> Result<(Identity, Vec<Record>), BackupError> {
    let mut records = Vec::new();
    let mut undecoded = None;
    let summary = Journal::read(disk, |location, bytes| match codec::decode::<Record>(bytes) {
        Ok(record) => records.push(record),
        Err(_) => drop(undecoded.get_or_insert((location.file.to_owned(), location.offset))),
    })?;
    match undecoded {
        Some((file, offset)) => Err(BackupError::Record { file, offset }),
        None => Ok((summary.identity, records)),
    }
}

/// Checks, chunk by chunk, that a snapshot is intact, that its certificate is valid in this cluster, and that its chunks match
/// the certified state.
pub fn verify_snapshot<D: Disk>(
    snapshot: SnapshotReader<D>,
    authenticator: &Authenticator,
) -> Result<(Verified<StableCertificate>, CheckpointState), BackupError> {
    check_chunks(snapshot, authenticator, |_, _| {})
}

/// Checks a snapshot as [`verify_snapshot`] does, and returns the chunks of the service's state.
pub fn read_service_state<D: Disk>(
    snapshot: SnapshotReader<D>,
    authenticator: &Authenticator,
) -> Result<Vec<Vec<u8>>, BackupError> {
    let mut chunks = Vec::new();
    check_chunks(snapshot, authenticator, |part, chunk| {
        if part == StatePart::Service {
            chunks.push(chunk);
        }
    })?;
    Ok(chunks)
}

fn check_chunks<D: Disk>(
    mut snapshot: SnapshotReader<D>,
    authenticator: &Authenticator,
    mut each: impl FnMut(StatePart, Vec<u8>),
) -> Result<(Verified<StableCertificate>, CheckpointState), BackupError> {
    if snapshot.identity().cluster != authenticator.genesis().cluster_id() {
        return Err(snapshot.foreign().into());
    }
    let mut check = SnapshotVerifier::begin(snapshot.header(), authenticator)?;
    while let Some(chunk) = snapshot.next_chunk()? {
        each(check.add(&chunk)?, chunk);
    }
    let (certificate, state) = check.finish()?;
    // The sequence number in the file header is unsigned. A forged higher one would make this the newest snapshot at every start.
    if snapshot.sequence() != certificate.sequence.0 {
        return Err(SavedStateError::WrongState.into());
    }
    Ok((certificate, state))
}

/// The kind of data directory that a snapshot was restored into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoredInto {
    /// A lagging replica that still has its journal. It keeps its recorded votes and continues to vote.
    Journal,
    /// A home without a journal. The replica can rejoin only as a learner (R16).
    NoJournal,
}

/// Restores a snapshot into a replica's data directory. `certificate` must be the result of [`verify_snapshot`] for it.
///
/// As in a state transfer, the snapshot is durable before its certificate is journalled, so a crash leaves the replica either
/// unchanged or restored (R14). The two disks are handles to the same directory.
pub fn restore_snapshot<D: Disk, F: Disk>(
    (mut journal_disk, snapshot_disk): (D, D),
    identity: &Identity,
    snapshot: SnapshotReader<F>,
    certificate: &Verified<StableCertificate>,
) -> Result<RestoredInto, BackupError> {
    let offered = certificate.sequence;
    let (records, has_journal) = match read_records(&mut journal_disk) {
        Ok((_, records)) => (records, true),
        Err(BackupError::Journal(OpenError::Empty)) => (Vec::new(), false),
        Err(error) => return Err(error),
    };
    let journal = if has_journal { Some(Journal::open(journal_disk, identity, |_, _| {})?.0) } else { None };
    let mut snapshots = Snapshots::open(snapshot_disk, identity)?;
    let readable = choose_snapshot(&mut snapshots)?.0.map_or(0, |snapshot| snapshot.sequence);
    let is_reachable = commits_all(&records, readable, offered.0);
    let mut here = SequenceNumber(readable);
    let mut halted = None;
    for record in records {
        match record {
            Record::Halted(alarm) => halted = Some(alarm),
            Record::Repaired => halted = None,
            Record::Stable(stable) => here = here.max(stable.sequence),
            Record::Checkpoint(own) if own.sequence == offered && own.digest != certificate.digest => {
                return Err(BackupError::Diverged(offered));
            }
            _ => {}
        }
    }
    if let Some(alarm) = halted {
        return Err(BackupError::Halted(alarm));
    }
    if is_reachable {
        return Err(BackupError::NotNewer { here, offered });
    }
    snapshots.adopt(snapshot)?;
    snapshots.keep_newest(2, offered.0)?;
    let Some(mut journal) = journal else { return Ok(RestoredInto::NoJournal) };
    journal.commit(&[codec::encode(&Record::Stable((**certificate).clone()))])?;
    Ok(RestoredInto::Journal)
}
