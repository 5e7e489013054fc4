//! Extracts a backup from a replica's data directory, without modifying it.

use super::contents::{BackupContents, CommittedBatch};
use super::{BackupError, read_records};
use crate::snapshots::choose_snapshot;
use pbft_crypto::Digest;
use pbft_message::{Authenticator, Batch, CommitCertificate, NULL_DIGEST, Proposal, SequenceNumber, StableCertificate, Verified};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::{Executor, FrozenState, InstalledState};
use pbft_protocol::service::Service;
use pbft_storage::{Disk, Identity, Snapshots, write_backup};
use std::collections::BTreeMap;

/// A replica's newest stable state and the batches that it has committed since, ready to be written.
#[derive(Debug)]
pub struct Backup {
    owner: Identity,
    state: Option<FrozenState>,
    contents: BackupContents,
    newest_commit: SequenceNumber,
}

impl Backup {
    /// Loads the newest intact snapshot and replays the journal on top of it, up to the first batch that the journal lacks.
    ///
    /// `service` must be in its initial state. The two disks are handles to the same directory.
    pub fn extract<D: Disk, S: Service>(
        (journal_disk, snapshot_disk): (D, D),
        service: S,
        authenticator: &Authenticator,
    ) -> Result<Self, BackupError> {
        let (owner, records) = read_records(journal_disk)?;
        let genesis = authenticator.genesis().clone();
        let mut executor = match choose_snapshot(&mut Snapshots::of(snapshot_disk, &owner))? {
            (Some(snapshot), _) => {
                let saved = InstalledState::from_saved(&snapshot.header, snapshot.chunks, authenticator)?;
                Executor::restore(genesis, service, saved)?
            }
            (None, Some(damaged)) => return Err(damaged.into()),
            (None, None) => Executor::new(genesis, service),
        };
        let mut log = CommitLog::new(records, authenticator);
        let newest_commit = log.committed.keys().chain(log.stable.keys()).max().copied().unwrap_or_default();
        let mut batches = Vec::new();
        while let Some(batch) = log.take_batch(executor.executed().next(), authenticator) {
            let sequence = executor.execute(&batch.ordered())?.sequence;
            batches.push(batch);
            if let Some(Ok(certificate)) = log.stable.remove(&sequence).map(|certificate| authenticator.verify_stable(certificate))
            {
                executor.stable(certificate);
            }
        }
        let (state, certificate) = executor.servable().last().and_then(|sequence| executor.frozen(*sequence)).unzip();
        batches.retain(|batch| certificate.as_ref().is_none_or(|stable| batch.certificate.sequence > stable.sequence));
        if state.is_none() && batches.is_empty() {
            return Err(BackupError::NothingStable);
        }
        Ok(Self { owner, state, contents: BackupContents { certificate, batches }, newest_commit })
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

    /// Writes the backup durably. An existing file is replaced atomically.
    pub fn write<D: Disk>(&self, disk: &mut D, file: &str) -> Result<(), BackupError> {
        let stable = self.state.as_ref().zip(self.contents.certificate());
        let header = stable.map(|(state, certificate)| state.header(certificate)).unwrap_or_default();
        let batches = self.contents.batches.iter().map(CommittedBatch::encode).collect();
        let chunks = self.state.iter().flat_map(FrozenState::chunks).map(Ok);
        Ok(write_backup(disk, file, (&self.owner, self.contents.checkpoint().0), (&header, batches), chunks)?)
    }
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

/// The bodies and certificates in a journal.
#[derive(Default)]
struct CommitLog {
    bodies: BTreeMap<Digest, Verified<Batch>>,
    committed: BTreeMap<SequenceNumber, CommitCertificate>,
    stable: BTreeMap<SequenceNumber, StableCertificate>,
}

impl CommitLog {
    fn new(records: Vec<Record>, authenticator: &Authenticator) -> Self {
        let mut log = Self::default();
        for record in records {
            match record {
                Record::Body(body) => {
                    if let Proposal::Valid(batch) = authenticator.verify_body(body) {
                        log.bodies.insert(batch.digest(), batch);
                    }
                }
                Record::Committed(certificate) => drop(log.committed.insert(certificate.sequence, certificate)),
                Record::Stable(certificate) => drop(log.stable.insert(certificate.sequence, certificate)),
                _ => {}
            }
        }
        log
    }

    /// Removes the batch at `sequence`. Returns it if the log has its body and a valid certificate.
    fn take_batch(&mut self, sequence: SequenceNumber, authenticator: &Authenticator) -> Option<CommittedBatch> {
        let certificate = authenticator.verify_committed(self.committed.remove(&sequence)?).ok()?;
        let body = self.bodies.get(&certificate.digest).cloned();
        (body.is_some() || certificate.digest == NULL_DIGEST).then_some(CommittedBatch { certificate, body })
    }
}
