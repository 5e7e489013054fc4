//! Extracts a backup from a replica's data directory, without modifying it.
//!
//! A running replica's chunk files are read in place, under a shared lock that prevents their removal.

use super::contents::BackupContents;
use super::epoch_end::{is_last_state, possible_end};
use super::{BackupError, broken_chain, read_records};
use crate::commit_log::CommitLog;
use crate::committed_batch::CommittedBatch;
use crate::epoch_log::{extend_chain, records_in};
use crate::needed_snapshot::NeededSnapshot;
use crate::replay::{replay_batch, sole_certificate};
use crate::snapshots::lazy_chunks;
use pbft_message::{Authenticator, Epoch, SequenceNumber, StableCertificate, codec};
use pbft_protocol::execution::{BatchExecutor, FrozenState, InstalledState, saved_hand_offs};
use pbft_protocol::service::Service;
use pbft_storage::{ChunkFiles, Disk, Identity, Placement, SnapshotError, write_backup, write_stored};

/// The file in a backup directory that holds all but the large chunks.
pub const BACKUP_FILE: &str = "backup.bin";

/// A replica's newest stable state and the batches that it has committed since, ready to be written.
#[derive(Debug)]
pub struct Backup {
    owner: Identity,
    state: Option<FrozenState>,
    contents: BackupContents,
    newest_commit: SequenceNumber,
}

impl Backup {
    /// Loads the newest intact snapshot and replays the journal on top of it, up to the first batch that the journal lacks. Fails
    /// if a file that the journal needs is missing or damaged, or if the replay differs from a certified checkpoint.
    ///
    /// `service` must be in its initial state. The two disks are handles to the same directory.
    pub fn extract<D: Disk, S: Service>(
        (journal_disk, snapshot_disk): (D, D),
        service: S,
        authenticator: &Authenticator,
    ) -> Result<Self, BackupError> {
        let (journal, records) = read_records(journal_disk)?;
        let owner = journal.summary.identity;
        let mut chain = extend_chain(authenticator.chain(), &records).map_err(|_| broken_chain())?;
        let genesis = chain.head().genesis().clone();
        let mut executor = match NeededSnapshot::of(&records).load(snapshot_disk, &journal)? {
            Some(snapshot) => {
                chain = chain.extend(&saved_hand_offs(&snapshot.header)).map_err(|_| broken_chain())?;
                let saved =
                    InstalledState::from_stored(&snapshot.header, snapshot.chunks, &authenticator.with_chain(chain.clone()))?;
                BatchExecutor::restore(genesis, service, saved)?
            }
            None => BatchExecutor::new(genesis, service),
        };
        let mut newest_commit = chain.start();
        let mut batches = Vec::new();
        for epoch in (chain.after(executor.executed()).epoch().0..=chain.epoch().0).map(Epoch) {
            let Some(authenticator) = chain.up_to(epoch).map(|chain| authenticator.with_chain(chain)) else { break };
            let log = CommitLog::new(records_in(&records, epoch), &authenticator).with_end_of(epoch, &chain);
            if epoch == chain.epoch() {
                newest_commit = newest_commit.max(newest_in(&log));
            }
            executor.enter_epoch(epoch);
            batches.extend(replay(&mut executor, log, &authenticator)?);
        }
        let (state, certificate) = executor.servable().last().and_then(|sequence| executor.frozen(*sequence)).unzip();
        batches.retain(|batch| certificate.as_ref().is_none_or(|stable| batch.certificate.sequence > stable.sequence));
        if state.is_none() && batches.is_empty() {
            return Err(BackupError::NothingStable);
        }
        let hand_offs =
            chain.after(certificate.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence)).hand_offs().to_vec();
        Ok(Self {
            owner,
            state,
            contents: BackupContents { certificate, hand_offs, batches, later_certificate: None },
            newest_commit,
        })
    }

    /// Takes the newest intact snapshot and all committed batches after it, without executing them, and so without the service.
    ///
    /// It starts from an older state than [`extract`](Self::extract), and stops where a change may have ended the epoch. A backup's
    /// batches are of one epoch, so this fails with [`BackupError::NeedsReplay`] if the snapshot is of an earlier one, or if a
    /// successor has none.
    pub fn copy<D: Disk>((journal_disk, snapshot_disk): (D, D), authenticator: &Authenticator) -> Result<Self, BackupError> {
        let (journal, records) = read_records(journal_disk)?;
        let mut chain = extend_chain(authenticator.chain(), &records).map_err(|_| broken_chain())?;
        let mut saved = None;
        if let Some(snapshot) = NeededSnapshot::of(&records).load(snapshot_disk, &journal)? {
            chain = chain.extend(&saved_hand_offs(&snapshot.header)).map_err(|_| broken_chain())?;
            saved = Some(InstalledState::from_stored(&snapshot.header, snapshot.chunks, &authenticator.with_chain(chain.clone()))?);
        }
        let certificate = saved.as_ref().map(|saved| (**saved.certificate()).clone());
        let hand_offs = chain.hand_offs().to_vec();
        let mut contents = BackupContents { certificate, hand_offs, batches: Vec::new(), later_certificate: None };
        let lacks_initial_state = saved.is_none() && chain.head().genesis().initial_state().is_some();
        if lacks_initial_state || contents.checkpoint() < chain.start() {
            return Err(BackupError::NeedsReplay);
        }
        let authenticator = &authenticator.with_chain(chain.clone());
        let mut log = CommitLog::new(records_in(&records, chain.epoch()), authenticator);
        let newest_commit = chain.start().max(newest_in(&log));
        let has_ended = saved.as_ref().is_some_and(|saved| is_last_state(saved.state(), chain.head()));
        while !has_ended && let Some(batch) = log.take_batch(contents.last_sequence().next(), authenticator) {
            contents.batches.push(batch);
        }
        if let Some(end) = possible_end(&contents.batches, log.highest_stable(authenticator), chain.head()) {
            contents.batches.retain(|batch| batch.certificate.sequence <= end);
        }
        if saved.is_none() && contents.batches.is_empty() {
            return Err(BackupError::NothingStable);
        }
        let among_batches = contents.checkpoint().next()..=contents.last_sequence();
        if let Some(newest) = log.stable.keys().rfind(|sequence| among_batches.contains(sequence)) {
            contents.later_certificate = sole_certificate(&log, *newest, authenticator)?.map(|later| later.into_inner());
        }
        Ok(Self { owner: journal.summary.identity, state: saved.map(FrozenState::from), contents, newest_commit })
    }

    /// The certificate and the batches.
    pub const fn contents(&self) -> &BackupContents {
        &self.contents
    }

    /// The highest sequence number that the journal shows as committed. If it is beyond the backup's last, the replica has yet
    /// to fetch a batch or a state.
    pub const fn newest_commit(&self) -> SequenceNumber {
        self.newest_commit
    }

    /// Writes the backup durably as one file. An existing file is replaced atomically.
    pub fn write<D: Disk>(&self, disk: &mut D, file: &str) -> Result<(), BackupError> {
        if self.state.as_ref().is_some_and(|state| state.service.has_stored_chunks()) {
            return Ok(self.write_stored((disk, None), file).map(drop)?);
        }
        let chunks = self.state.iter().flat_map(FrozenState::chunks).map(Ok);
        Ok(write_backup(disk, file, (&self.owner, self.contents.checkpoint().0), (&self.header(), self.attachments()), chunks)?)
    }

    /// Writes the backup durably as a directory, with [`BACKUP_FILE`] and a file for each large chunk. Only the chunks that the directory
    /// lacks are copied. An earlier backup in it stays valid until it is replaced atomically. Returns the number of bytes copied.
    pub fn write_directory<D: Disk>(&self, directory: &mut D) -> Result<u64, BackupError> {
        let files = ChunkFiles::open(directory).map_err(SnapshotError::Disk)?;
        let placement = self.write_stored((directory, files.as_ref()), BACKUP_FILE)?;
        files.iter().try_for_each(|files| placement.remove_others(files)).map_err(SnapshotError::Disk)?;
        let in_chunks = files.map_or(0, |files| files.counts().written_bytes);
        Ok(directory.size(BACKUP_FILE).map_err(SnapshotError::Disk)?.saturating_add(in_chunks))
    }

    fn write_stored<D: Disk>(&self, place: (&mut D, Option<&ChunkFiles>), file: &str) -> Result<Placement, SnapshotError> {
        let (origin, chunks) = ((&self.owner, self.contents.checkpoint().0), self.state.iter().flat_map(lazy_chunks));
        write_stored(place, file, origin, (&self.header(), self.attachments()), chunks)
    }

    fn header(&self) -> Vec<u8> {
        let stable = self.state.as_ref().zip(self.contents.certificate());
        stable.map(|(state, certificate)| state.header(certificate, &self.contents.hand_offs)).unwrap_or_default()
    }

    fn attachments(&self) -> Vec<Vec<u8>> {
        let later_certificate = self.contents.later_certificate.as_ref().map(codec::encode);
        self.contents.batches.iter().map(CommittedBatch::encode).chain(later_certificate).collect()
    }
}

/// The highest sequence number that a log shows as committed.
fn newest_in(log: &CommitLog) -> SequenceNumber {
    log.committed.keys().chain(log.stable.keys()).max().copied().unwrap_or_default()
}

/// Computes the newest stable state of a data directory, as [`Backup::extract`] does, but without the later batches.
pub fn newest_stable_state<D: Disk, S: Service>(
    disks: (D, D),
    service: S,
    authenticator: &Authenticator,
) -> Result<(FrozenState, StableCertificate), BackupError> {
    let backup = Backup::extract(disks, service, authenticator)?;
    backup.state.zip(backup.contents.certificate).ok_or(BackupError::NothingStable)
}

/// Executes one epoch's batches up to the first that is missing or void, and returns them.
fn replay<S: Service>(
    executor: &mut BatchExecutor<S>,
    mut log: CommitLog,
    authenticator: &Authenticator,
) -> Result<Vec<CommittedBatch>, BackupError> {
    let mut batches = Vec::new();
    while !executor.has_ended_epoch()
        && let Some(batch) = log.take_batch(executor.executed().next(), authenticator)
    {
        replay_batch(executor, &batch.ordered(), &log, authenticator)?;
        batches.push(batch);
    }
    Ok(batches)
}
