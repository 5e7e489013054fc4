//! Tests that a replay outside a replica gives the state that the replicas signed, or fails (R9).

use crate::recovery::{Salted, certified, executed, genesis, journal, key, recovered};
use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_crypto::Digest;
use pbft_message::{
    Amendment, Authenticator, Checkpoint, Commit, CommitCertificate, NULL_DIGEST, ReplicaId, SequenceNumber, StableCertificate,
    View,
};
use pbft_protocol::agreement::{Alarm, Record};
use pbft_protocol::capabilities;
use pbft_protocol::service::{Context, OnDisk, RestoreError, Service, Snapshot};
use pbft_replica::{Backup, BackupError, RecoveryError, ReplayError, Salvage, replay_backup};
use pbft_samples::hand_off;
use pbft_storage::{MemoryDisk, SnapshotError, SnapshotReader};
use std::sync::Arc;

const CHECKPOINT: SequenceNumber = SequenceNumber(4);
/// The salt of the service that the replicas ran.
const THEIRS: u8 = 7;
const OTHER: u8 = 8;

fn authenticator() -> Authenticator {
    Authenticator::new(genesis())
}

/// A journal with five committed batches, and these records.
fn journal_with(records: impl IntoIterator<Item = Record>) -> MemoryDisk {
    let committed = |sequence| {
        let (view, sequence, digest) = (View(0), SequenceNumber(sequence), NULL_DIGEST);
        let sign = |id: u8| {
            let replica = ReplicaId(id.into());
            (replica, authenticator().signer(replica, key(id)).sign(Commit { view, sequence, digest, replica }).signature())
        };
        Record::Committed(CommitCertificate { view, sequence, digest, commits: (1..4).map(sign).collect() })
    };
    journal(&Vec::from_iter((1..=5).map(committed).chain(records)))
}

fn stable(salt: u8) -> StableCertificate {
    certified(CHECKPOINT, executed(salt).1).into_inner()
}

fn certifying(salt: u8) -> MemoryDisk {
    journal_with([Record::Stable(stable(salt))])
}

/// The checkpoint of replica `id`, whose service has this salt.
fn checkpoint(id: u8, salt: u8) -> Record {
    let vote = Checkpoint { sequence: CHECKPOINT, digest: executed(salt).1, replica: ReplicaId(id.into()) };
    Record::Checkpoint(authenticator().signer(vote.replica, key(id)).sign(vote).into_inner())
}

pub fn back_up(journal: &MemoryDisk, salt: u8) -> Result<SnapshotReader<MemoryDisk>, BackupError> {
    let mut disk = MemoryDisk::default();
    Backup::extract((journal.clone(), journal.clone()), Salted(salt), &authenticator())?.write(&mut disk, "backup")?;
    Ok(SnapshotReader::open(disk, "backup")?)
}

/// The last sequence number that is recovered with the service of this salt.
fn salvage(journals: &[MemoryDisk], backups: Vec<SnapshotReader<MemoryDisk>>, salt: u8) -> Result<u64, BackupError> {
    let mut salvage = Salvage::new(authenticator().chain().clone());
    for disk in journals {
        salvage.add_data((disk.clone(), disk.clone())).unwrap();
    }
    for backup in backups {
        salvage.add_backup(backup).unwrap();
    }
    Ok(salvage.finish(Salted(salt))?.loss.recovered.0)
}

fn differs<T>(result: Result<T, BackupError>) -> bool {
    matches!(result, Err(BackupError::Replay(ReplayError::Differs(CHECKPOINT))))
}

#[test]
fn r09_neither_a_successor_nor_a_backup_gets_a_state_that_differs_from_a_certificate() {
    assert_eq!(salvage(&[certifying(THEIRS)], vec![], THEIRS).unwrap(), 5);
    assert!(differs(salvage(&[certifying(THEIRS)], vec![], OTHER)));
    assert!(differs(back_up(&certifying(THEIRS), OTHER)));
}

#[test]
fn r09_the_batches_of_a_backup_are_compared_with_the_certificate_of_another_source() {
    let backups = || vec![back_up(&journal_with([]), THEIRS).unwrap()];
    let only_certificate = [journal(&[Record::Stable(stable(THEIRS))])];
    assert_eq!(salvage(&only_certificate, backups(), THEIRS).unwrap(), 5);
    assert!(differs(salvage(&only_certificate, backups(), OTHER)));
}

#[test]
fn r09_a_forged_certificate_neither_stops_a_replay_nor_hides_the_valid_one() {
    let forged = || journal_with([Record::Stable(StableCertificate { digest: Digest::ZERO, ..stable(THEIRS) })]);
    let sources = [forged(), certifying(THEIRS), forged()];
    assert_eq!(salvage(&sources, vec![], THEIRS).unwrap(), 5);
    assert!(differs(salvage(&sources, vec![], OTHER)));
}

#[test]
fn r09_the_checkpoints_of_f_plus_one_replicas_count_without_a_certificate() {
    let signed = |id| journal_with([checkpoint(id, THEIRS)]);
    assert_eq!(salvage(&[signed(1), signed(2)], vec![], THEIRS).unwrap(), 5);
    assert!(differs(salvage(&[signed(1), signed(2)], vec![], OTHER)));
    assert_eq!(salvage(&[signed(1), signed(1)], vec![], OTHER).unwrap(), 5, "one liar cannot block a recovery");
}

#[test]
fn r09_a_recovery_ignores_withdrawn_checkpoints_and_counts_those_signed_since() {
    let withdrawn = |id| journal_with([checkpoint(id, OTHER), Record::Withdrawn(CHECKPOINT)]);
    assert_eq!(salvage(&[withdrawn(1), withdrawn(2)], vec![], THEIRS).unwrap(), 5);

    let corrected = |id| journal_with([checkpoint(id, OTHER), Record::Withdrawn(CHECKPOINT), checkpoint(id, THEIRS)]);
    assert_eq!(salvage(&[corrected(1), corrected(2)], vec![], THEIRS).unwrap(), 5);
    assert!(differs(salvage(&[corrected(1), corrected(2)], vec![], OTHER)), "the faulty service is refused");
}

#[test]
fn r09_a_withdrawal_covers_neither_later_checkpoints_nor_those_of_other_journals() {
    let above = |id| journal_with([checkpoint(id, THEIRS), Record::Withdrawn(SequenceNumber(3))]);
    assert!(differs(salvage(&[above(1), above(2)], vec![], OTHER)));

    let signed = |id| journal_with([checkpoint(id, THEIRS)]);
    assert!(differs(salvage(&[signed(1), signed(2), journal_with([Record::Withdrawn(CHECKPOINT)])], vec![], OTHER)));
}

#[test]
fn r22_the_last_state_of_an_epoch_is_compared_with_its_hand_off() {
    let quorum = (1..4).map(|id: u8| (ReplicaId(id.into()), key(id)));
    let end = hand_off(authenticator().chain().head(), Amendment::Quota { bytes: 1 << 20 }, CHECKPOINT, &key(210), quorum);
    let informed = Authenticator::for_chain(authenticator().chain().extend(std::slice::from_ref(&end)).unwrap());
    assert!(differs(salvage(&[journal_with([Record::HandOff(Box::new(end))])], vec![], OTHER)));
    let refusal = replay_backup(back_up(&journal_with([]), THEIRS).unwrap(), Salted(OTHER), &informed).err().unwrap();
    assert!(refusal.to_string().contains("differs from the checkpoint that the replicas signed at sequence number 4"), "{refusal}");
}

#[test]
fn r22_a_recovery_reports_the_ended_epoch_whose_replay_differs_from_its_hand_off() {
    let quorum = (1..4).map(|id: u8| (ReplicaId(id.into()), key(id)));
    let end = hand_off(authenticator().chain().head(), Amendment::Quota { bytes: 1 << 20 }, CHECKPOINT, &key(210), quorum);
    let end = Record::HandOff(Box::new(end));
    let diverged = |disk: MemoryDisk| recovered(&disk, key(0), Salted(OTHER)).unwrap().diverged;
    assert_eq!(diverged(journal_with([end.clone()])), Some(CHECKPOINT));
    assert_eq!(diverged(journal(std::slice::from_ref(&end))), None, "a state transfer makes up for missing batches");
    let repair = [end, Record::Halted(Alarm::Diverged(CHECKPOINT)), Record::Repair];
    assert_eq!(diverged(journal_with(repair)), None, "a replica under repair replays nothing");
}

/// A service that has failed, and whose state therefore differs from the certified one.
struct Failed(StorageError);

impl Service for Failed {
    capabilities!(OnDisk);

    fn execute(&mut self, _: &Context, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Salted(OTHER).snapshot()
    }

    fn restore(&mut self, _: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        Ok(())
    }
}

impl OnDisk for Failed {
    fn attach_storage(&mut self, _: Arc<dyn ChunkStore>) {}

    fn restore_stored(&mut self, _: Vec<Chunk>) -> Result<(), RestoreError> {
        Ok(())
    }

    fn storage_failure(&self) -> Option<StorageError> {
        Some(self.0.clone())
    }
}

#[test]
fn r22_a_recovery_reports_an_unreadable_state_as_a_storage_failure_and_not_as_diverged() {
    let quorum = (1..4).map(|id: u8| (ReplicaId(id.into()), key(id)));
    let end = hand_off(authenticator().chain().head(), Amendment::Quota { bytes: 1 << 20 }, CHECKPOINT, &key(210), quorum);
    let disk = journal_with([Record::HandOff(Box::new(end))]);
    let unreadable = Failed(StorageError::Unreadable("a bad sector".to_owned()));
    let outcome = recovered(&disk, key(0), unreadable).map(|recovered| recovered.diverged);
    let Err(RecoveryError::Snapshot(SnapshotError::Disk(failure))) = outcome else { panic!("{outcome:?}") };
    assert_eq!(failure.to_string(), "cannot use the state: cannot read the stored state: a bad sector");
}

#[test]
fn r40_a_recovery_does_not_blame_the_disk_for_a_failed_service() {
    let quorum = (1..4).map(|id: u8| (ReplicaId(id.into()), key(id)));
    let end = hand_off(authenticator().chain().head(), Amendment::Quota { bytes: 1 << 20 }, CHECKPOINT, &key(210), quorum);
    let disk = journal_with([Record::HandOff(Box::new(end))]);
    let crashed = Failed(StorageError::Service("the program ended".to_owned()));
    let outcome = recovered(&disk, key(0), crashed).map(|recovered| recovered.diverged);
    let Err(RecoveryError::Service(cause)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(cause, "the program ended");
}

#[test]
fn r09_sources_that_certify_different_states_are_refused() {
    let backup = |salt| back_up(&certifying(salt), salt).unwrap();
    for result in [
        salvage(&[certifying(THEIRS), certifying(OTHER)], vec![], THEIRS),
        salvage(&[certifying(THEIRS)], vec![backup(OTHER)], THEIRS),
        salvage(&[], vec![backup(THEIRS), backup(OTHER)], THEIRS),
    ] {
        assert!(matches!(result, Err(BackupError::Replay(ReplayError::Forked(CHECKPOINT)))), "{result:?}");
    }
}
