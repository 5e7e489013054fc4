//! Startup: rebuilds a replica from its journal and its newest snapshot.

use crate::epoch_log::{EpochCursor, carry_over, extend_chain, hand_off_in, hand_off_records, late_records, replay_ended_epochs};
use crate::needed_snapshot::NeededSnapshot;
use crate::service_storage::{ServiceFailure, check_service};
use crate::snapshots::choose_snapshot;
use pbft_message::{Authenticator, Chain, Epoch, Invalid, SequenceNumber, Signer, codec};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Config, Record, RecoverError, Replica, VerifiedRecord};
use pbft_protocol::execution::{BatchExecutor, InstallError, InstalledState, SavedStateError, saved_hand_offs};
use pbft_protocol::service::{Capabilities, Service};
use pbft_storage::{
    ChunkFiles, Disk, DiskError, FetchedChunks, Identity, Journal, JournalError, OpenError, SnapshotError, Snapshots,
    StoredSnapshot, TornTail,
};
use std::sync::Arc;
use std::{fmt, io};

/// The reason that a replica cannot start from its data directory.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The journal could not be opened.
    #[error(transparent)]
    Journal(#[from] OpenError),
    /// A record does not decode.
    #[error("{at}: the record does not decode; it was written by another version of the program, or altered")]
    Undecodable {
        /// The record's location.
        at: RecordLocation,
    },
    /// A record's signatures do not verify, or its batch is invalid.
    #[error("{at}: {source}; the journal was written under another genesis, or altered")]
    Unverified {
        /// The record's location.
        at: RecordLocation,
        /// The verification error.
        source: RecoverError,
    },
    /// A snapshot is not usable.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The file of an unfinished state transfer is not accessible.
    #[error(transparent)]
    Fetched(#[from] DiskError),
    /// A snapshot does not match its certificate, or the certificate is invalid.
    #[error(
        "snapshot-{sequence:020}.bin: {source}; it was made under another genesis, or altered. Move it away: the replica then \
         recovers from an older snapshot or from its peers"
    )]
    SavedState {
        /// The snapshot's sequence number.
        sequence: u64,
        /// The verification error.
        source: SavedStateError,
    },
    /// A snapshot belongs to another service.
    #[error("snapshot-{sequence:020}.bin: {source}; it belongs to another service")]
    Install {
        /// The snapshot's sequence number.
        sequence: u64,
        /// The installation error.
        source: InstallError,
    },
    /// The service itself has failed (R40).
    #[error("{0}")]
    Service(String),
}

impl From<ServiceFailure> for RecoveryError {
    fn from(failure: ServiceFailure) -> Self {
        match failure {
            ServiceFailure::Disk(error) => Self::Snapshot(SnapshotError::Disk(error)),
            ServiceFailure::Service(cause) => Self::Service(cause),
        }
    }
}

/// The location of a record in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    /// The segment's file name.
    file: Arc<str>,
    /// The record's byte offset in the file.
    offset: u64,
}

impl fmt::Display for RecordLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, offset {}", self.file, self.offset)
    }
}

/// The parts of a replica, as recovered from disk.
pub struct Recovered<D, S> {
    /// The journal, open for appending.
    pub journal: Journal<D>,
    /// The snapshot store.
    pub snapshots: Snapshots<D>,
    /// The chunks of an unfinished state transfer.
    pub fetched: FetchedChunks<D>,
    /// The executor, at the newest snapshot.
    pub executor: BatchExecutor<S>,
    /// The agreement core. It will make the executor replay the batches committed after the snapshot.
    pub replica: Replica,
    /// The torn tail that was discarded from the journal.
    pub torn: Option<TornTail>,
    /// The error of a corrupt snapshot that was skipped, or of a missing one that the journal needs. Journal replay or a state
    /// transfer makes up for it.
    pub damaged: Option<SnapshotError>,
    /// The end of the first epoch whose replay gave another state than its hand-off certifies. Pass it to
    /// [`Replica::handle_diverged`] before the replica runs (R9).
    pub diverged: Option<SequenceNumber>,
}

/// Recovers a replica from its data directory. If the newest snapshot is corrupt, an older one or the initial state is used.
///
/// The three disks are handles to the same directory. `service` must be in its initial state. `verify` checks the records'
/// signatures again, which is most of the work for a long journal.
///
/// `verify` gets the authenticator of the epoch in which the replica resumes (R22). That is the newest epoch that the journal, the
/// snapshot or `config` proves. The signer's id and domain are adjusted to it. If its key has been removed by then, the replica is
/// [retired](Replica::retirement).
pub fn recover<D: Disk, S: Service>(
    disks: (D, D, D),
    identity: &Identity,
    service: S,
    config: Config,
    signer: Signer,
    now: Now,
    verify: impl FnOnce(&Authenticator, Vec<Record>) -> Result<Vec<VerifiedRecord>, RecoverError>,
) -> Result<Recovered<D, S>, RecoveryError> {
    recover_successor(disks, identity, (service, |_: &mut S, _: Option<&ChunkFiles>| Ok(())), config, signer, now, verify)
}

/// Like [`recover`], for a service whose initial state is costly to load. `load_initial` is called only if no snapshot is usable.
/// It gets the chunk files if the service keeps its state in them.
pub fn recover_successor<D: Disk, S: Service, E: From<RecoveryError>>(
    (journal_disk, snapshot_disk, fetched_disk): (D, D, D),
    identity: &Identity,
    (mut service, load_initial): (S, impl FnOnce(&mut S, Option<&ChunkFiles>) -> Result<(), E>),
    config: Config,
    signer: Signer,
    now: Now,
    verify: impl FnOnce(&Authenticator, Vec<Record>) -> Result<Vec<VerifiedRecord>, RecoverError>,
) -> Result<Recovered<D, S>, E> {
    let journal = read_journal(journal_disk, identity)?;
    let mut snapshots = Snapshots::open(snapshot_disk, identity).map_err(RecoveryError::from)?;
    let (snapshot, damaged) = choose_snapshot(&mut snapshots, Snapshots::load_stored).map_err(RecoveryError::from)?;
    let fetched = match (snapshots.chunk_files(), service.as_on_disk_mut()) {
        (Some(files), Some(on_disk)) => {
            on_disk.attach_storage(Arc::new(files.clone()));
            FetchedChunks::with_files(fetched_disk, files.clone())
        }
        _ => FetchedChunks::new(fetched_disk),
    };
    if snapshot.is_none() {
        load_initial(&mut service, fetched.chunk_files())?;
    }
    Ok(resume(Opened { journal, snapshots, fetched, snapshot, damaged }, identity, service, config, signer, now, verify)?)
}

/// The files of a data directory, and the snapshot that was chosen among them.
struct Opened<D> {
    journal: OpenJournal<D>,
    snapshots: Snapshots<D>,
    fetched: FetchedChunks<D>,
    snapshot: Option<StoredSnapshot>,
    damaged: Option<SnapshotError>,
}

/// Builds the executor and the agreement core from the opened files.
fn resume<D: Disk, S: Service>(
    Opened { journal, mut snapshots, mut fetched, snapshot, damaged }: Opened<D>,
    identity: &Identity,
    service: S,
    config: Config,
    signer: Signer,
    now: Now,
    verify: impl FnOnce(&Authenticator, Vec<Record>) -> Result<Vec<VerifiedRecord>, RecoverError>,
) -> Result<Recovered<D, S>, RecoveryError> {
    let OpenJournal { mut journal, mut records, mut locations, torn } = journal;
    let genesis = config.authenticator.chain().head().genesis().clone();
    let found = snapshot.as_ref().map(|snapshot| snapshot.sequence);
    if damaged.as_ref().is_some_and(SnapshotError::is_damaged_chunk) {
        fetched.lost = snapshots.lost_files()?;
    }
    let damaged = damaged.or(NeededSnapshot::of(&records).missing_from(&mut snapshots, journal.is_compacted(), found)?);
    let chain = extend_chain(config.authenticator.chain(), &records).map_err(|_| broken_chain(&records, &locations))?;
    // A snapshot with invalid hand-offs is reported below.
    let chain = snapshot.as_ref().and_then(|snapshot| chain.extend(&saved_hand_offs(&snapshot.header)).ok()).unwrap_or(chain);
    let member = chain.head().history().find_map(|configuration| Some((signer.in_epoch(configuration)?, configuration.epoch())));
    let (signer, epoch) = member.unwrap_or((signer, Epoch(0)));
    let newest = config.authenticator.with_chain(chain.clone());
    let config = Config { authenticator: newest.in_epoch(epoch).unwrap_or(config.authenticator), ..config };
    let files = snapshots.chunk_files().cloned();
    let check_files = || files.as_ref().map_or(Ok(()), ChunkFiles::check).map_err(SnapshotError::Disk);
    let mut executor = match snapshot {
        Some(snapshot) => {
            let sequence = snapshot.sequence;
            let saved = InstalledState::from_stored(&snapshot.header, snapshot.chunks, &newest);
            let saved = saved.map_err(|source| RecoveryError::SavedState { sequence, source })?;
            let restored = BatchExecutor::restore(genesis, service, saved);
            check_files()?;
            let executor = restored.map_err(|source| RecoveryError::Install { sequence, source })?;
            snapshots.remove_above(sequence)?;
            // A crash may have undone the removal of an older snapshot.
            snapshots.keep_newest(2, sequence)?;
            executor
        }
        None => BatchExecutor::new(genesis, service),
    };
    fetched.forget(executor.executed().0)?;
    append_hand_offs(&mut journal, &records, &chain)?;
    // A diverged state must not advance, or a repair would take it for the certified one.
    let last_alarm = records.iter().rfind(|record| matches!(record, Record::Halted(_) | Record::Repaired));
    let needs_repair = matches!(last_alarm, Some(Record::Halted(alarm)) if alarm.is_repairable());
    let diverged = if needs_repair { None } else { replay_ended_epochs(&mut executor, &records, &config.authenticator) };
    check_files()?;
    if diverged.is_some() {
        // A state that cannot be read differs too, but needs another remedy.
        check_service(&executor)?;
    }
    executor.enter_epoch(epoch);
    for position in late_records(&records, &config.authenticator).into_iter().rev() {
        records.remove(position);
        locations.remove(position);
    }
    // A journal outlives a rotation of its owner's key, and only that key had lost its votes.
    let (records, locations) = live_records(records, locations, epoch, identity.owner == signer.public_key());
    let records = verify(&config.authenticator, records).map_err(|error| unverified_record(&locations, error))?;
    // Even an empty journal may be a stale copy, so the replica asks its peers about its earlier votes before it votes (R16).
    let mut replica = Replica::recover(config, signer, now, (executor.executed(), executor.windows()), records);
    replica.handle_hand_offs(now, chain.since(epoch));
    Ok(Recovered { journal, snapshots, fetched, executor, replica, torn, damaged, diverged })
}

/// Journals the hand-offs that came from elsewhere, so that the votes of their epoch follow them.
fn append_hand_offs<D: Disk>(journal: &mut Journal<D>, records: &[Record], chain: &Chain) -> Result<(), RecoveryError> {
    let mut cursor = EpochCursor::default();
    let known = records.iter().fold(Epoch(0), |_, record| cursor.advance(record));
    let added: Vec<Vec<u8>> = hand_off_records(chain, known).map(|record| codec::encode(&record)).collect();
    match (!added.is_empty()).then(|| journal.commit(&added)) {
        None | Some(Ok(())) => Ok(()),
        Some(Err(JournalError::Disk(error) | JournalError::Full(error))) => Err(OpenError::Disk(error).into()),
        Some(Err(error)) => {
            Err(OpenError::Disk(DiskError { operation: "write", file: "the journal".to_owned(), source: io::Error::other(error) })
                .into())
        }
    }
}

/// The records that matter in `epoch`, with their locations.
fn live_records(
    records: Vec<Record>,
    locations: Vec<RecordLocation>,
    epoch: Epoch,
    is_owner: bool,
) -> (Vec<Record>, Vec<RecordLocation>) {
    let mut cursor = EpochCursor::default();
    let live = |(record, location)| {
        let written_in = cursor.advance(&record);
        let record = if written_in < epoch { carry_over(record, written_in)? } else { record };
        (written_in <= epoch && (is_owner || record != Record::Learner)).then_some((record, location))
    };
    records.into_iter().zip(locations).filter_map(live).unzip()
}

fn broken_chain(records: &[Record], locations: &[RecordLocation]) -> RecoveryError {
    let index = records.iter().position(|record| hand_off_in(record).is_some()).unwrap_or(0);
    unverified_record(locations, RecoverError::Invalid { index, reason: Invalid::BadCertificate })
}

/// An open journal and its decoded records.
pub struct OpenJournal<D> {
    pub journal: Journal<D>,
    pub records: Vec<Record>,
    /// The location of each record.
    locations: Vec<RecordLocation>,
    torn: Option<TornTail>,
}

/// Opens a journal and decodes its records.
pub fn read_journal<D: Disk>(disk: D, identity: &Identity) -> Result<OpenJournal<D>, RecoveryError> {
    let (mut records, mut locations, mut undecodable) = (Vec::new(), Vec::<RecordLocation>::new(), None);
    let (journal, torn) = Journal::open(disk, identity, |location, bytes| {
        let file = match locations.last() {
            Some(last) if *last.file == *location.file => last.file.clone(),
            _ => location.file.into(),
        };
        let at = RecordLocation { file, offset: location.offset };
        match codec::decode::<Record>(bytes) {
            Ok(record) => records.push(record),
            Err(_) => _ = undecodable.get_or_insert_with(|| at.clone()),
        }
        locations.push(at);
    })?;
    match undecodable {
        Some(at) => Err(RecoveryError::Undecodable { at }),
        None => Ok(OpenJournal { journal, records, locations, torn }),
    }
}

fn unverified_record(locations: &[RecordLocation], source: RecoverError) -> RecoveryError {
    let at = locations.get(source.index()).cloned();
    RecoveryError::Unverified { at: at.unwrap_or_else(|| RecordLocation { file: "the journal".into(), offset: 0 }), source }
}
