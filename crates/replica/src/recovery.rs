//! Startup: rebuilds a replica from its journal and its newest snapshot.

use crate::snapshots::choose_snapshot;
use pbft_message::{Signer, codec};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Config, Record, RecoverError, Replica, VerifiedRecord};
use pbft_protocol::execution::{Executor, InstallError, InstalledState, SavedStateError};
use pbft_protocol::service::Service;
use pbft_storage::{Disk, DiskError, FetchedChunks, Identity, Journal, OpenError, SnapshotError, Snapshots, TornTail};
use std::fmt;
use std::sync::Arc;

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
}

/// The location of a record in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    /// The segment's file name.
    pub file: Arc<str>,
    /// The record's byte offset in the file.
    pub offset: u64,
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
    pub executor: Executor<S>,
    /// The agreement core. It will make the executor replay the batches committed after the snapshot.
    pub replica: Replica,
    /// The torn tail that was discarded from the journal.
    pub torn: Option<TornTail>,
    /// The error of a corrupt snapshot that was skipped. Journal replay or a state transfer makes up for it.
    pub damaged: Option<SnapshotError>,
}

/// Recovers a replica from its data directory. If the newest snapshot is corrupt, an older one or the initial state is used.
///
/// The three disks are handles to the same directory. `service` must be in its initial state. `verify` checks the records'
/// signatures again, which is most of the work for a long journal.
pub fn recover<D: Disk, S: Service>(
    (journal_disk, snapshot_disk, fetched_disk): (D, D, D),
    identity: &Identity,
    service: S,
    config: Config,
    signer: Signer,
    now: Now,
    verify: impl FnOnce(Vec<Record>) -> Result<Vec<VerifiedRecord>, RecoverError>,
) -> Result<Recovered<D, S>, RecoveryError> {
    let OpenJournal { journal, records, locations, torn } = read_journal(journal_disk, identity)?;
    let mut snapshots = Snapshots::open(snapshot_disk, identity)?;
    let genesis = config.authenticator.genesis().clone();
    let (snapshot, damaged) = choose_snapshot(&mut snapshots)?;
    let executor = match snapshot {
        Some(snapshot) => {
            let sequence = snapshot.sequence;
            let saved = InstalledState::from_saved(&snapshot.header, snapshot.chunks, &config.authenticator);
            let saved = saved.map_err(|source| RecoveryError::SavedState { sequence, source })?;
            let executor =
                Executor::restore(genesis, service, saved).map_err(|source| RecoveryError::Install { sequence, source })?;
            snapshots.remove_above(sequence)?;
            // A crash may have undone the removal of an older snapshot.
            snapshots.keep_newest(2, sequence)?;
            executor
        }
        None => Executor::new(genesis, service),
    };
    let mut fetched = FetchedChunks::new(fetched_disk);
    fetched.forget(executor.executed().0)?;
    let records = verify(records).map_err(|error| unverified_record(&locations, error))?;
    // Even an empty journal may be a stale copy, so the replica asks its peers about its earlier votes before it votes (R16).
    let replica = Replica::recover(config, signer, now, (executor.executed(), executor.windows()), records);
    Ok(Recovered { journal, snapshots, fetched, executor, replica, torn, damaged })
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
