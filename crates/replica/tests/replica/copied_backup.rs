//! Tests that a backup that is copied without executing holds no batch beyond the end of its epoch (R22).

use crate::recovery::{Salted, certified, genesis, identity, journal, key};
use pbft_crypto::Digest;
use pbft_message::{
    Amendment, Authenticator, Batch, Blobs, ClientId, ClusterAction, ClusterOperation, Commit, CommitCertificate, NULL_DIGEST,
    Ready, ReplicaId, Request, SequenceNumber, SignedChange, Timestamp, Verified, View,
};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::{BatchExecutor, Ordered};
use pbft_replica::{Backup, replay_backup, save_snapshot};
use pbft_storage::{MemoryDisk, SnapshotReader, Snapshots};

const QUORUM: u8 = 3;
const SALT: u8 = 7;
/// The first checkpoint, and the end of the epoch after a change in the first batch.
const END: SequenceNumber = SequenceNumber(4);
const LAST: u64 = 10;

fn authenticator() -> Authenticator {
    Authenticator::new(genesis())
}

/// A batch with a change for which this many replicas have signed READY.
fn change(signers: u8) -> Verified<Batch> {
    repeated_change(signers, 1)
}

fn repeated_change(signers: u8, copies: usize) -> Verified<Batch> {
    let authenticator = authenticator();
    let proposed = authenticator.chain().head().propose(Amendment::Quota { bytes: 1 << 20 });
    let action = ClusterAction::Change(Box::new(SignedChange::new(proposed, [&key(210)])));
    let sign = |id: u8| {
        let replica = ReplicaId(id.into());
        (replica, authenticator.signer(replica, key(id)).sign(Ready { action: action.digest(), replica }).signature())
    };
    let ready = (0..signers).map(sign).collect();
    let operations = Blobs::new(&vec![ClusterOperation::Apply { action, ready }.encode(); copies]);
    let request = Request { client: ClientId(key(200).public()), timestamp: Timestamp(1), operations };
    let verified = authenticator.verify_requests(vec![authenticator.sign_request(request, &key(200))]);
    Batch::of_verified(1, verified.into_iter().map(Result::unwrap).collect())
}

/// The records that commit `first`, and then null requests up to [`LAST`].
fn records(first: &Verified<Batch>) -> Vec<Record> {
    let committed = |number| {
        let digest = if number == 1 { first.digest() } else { NULL_DIGEST };
        let (view, sequence) = (View(0), SequenceNumber(number));
        let sign = |id: u8| {
            let replica = ReplicaId(id.into());
            (replica, authenticator().signer(replica, key(id)).sign(Commit { view, sequence, digest, replica }).signature())
        };
        Record::Committed(CommitCertificate { view, sequence, digest, commits: (0..QUORUM).map(sign).collect() })
    };
    std::iter::once(Record::Body(first.bytes().clone())).chain((1..=LAST).map(committed)).collect()
}

/// An executor that has run `first` and null requests up to the first checkpoint, which is stable.
fn executor_after(first: &Verified<Batch>) -> BatchExecutor<Salted> {
    let mut executor = BatchExecutor::new(genesis(), Salted(SALT));
    for number in 1..=END.0 {
        let body = (number == 1).then(|| first.clone());
        executor.execute(&Ordered { view: View(0), sequence: SequenceNumber(number), body }).unwrap();
    }
    executor.stable(certified(END, executor.local().state.digest()));
    executor
}

fn copy(disk: &MemoryDisk) -> Backup {
    Backup::copy((disk.clone(), disk.clone()), &authenticator()).unwrap()
}

#[test]
fn r22_a_copied_backup_stops_at_the_end_that_a_change_in_its_batches_sets() {
    let first = change(QUORUM);
    let executor = executor_after(&first);
    assert_eq!(executor.end_of_epoch(), Some(END));
    let (_, certificate) = executor.frozen(END).unwrap();
    for stable in [vec![], vec![Record::Stable(certificate)]] {
        let backup = copy(&journal(&[records(&first), stable].concat()));
        assert_eq!(backup.contents().last_sequence(), END);

        let mut file = MemoryDisk::default();
        backup.write(&mut file, "backup").unwrap();
        replay_backup(SnapshotReader::open(file, "backup").unwrap(), Salted(SALT), &authenticator()).unwrap();
    }
}

#[test]
fn r22_a_copied_backup_has_batches_after_its_snapshot_unless_that_ends_the_epoch() {
    for (signers, last) in [(QUORUM, END), (0, SequenceNumber(LAST))] {
        let first = change(signers);
        let (state, certificate) = executor_after(&first).frozen(END).unwrap();
        let mut disk = journal(&records(&first));
        save_snapshot(&mut Snapshots::open(&mut disk, &identity()).unwrap(), &state, &certificate, &[]).unwrap();
        let backup = copy(&disk);
        assert_eq!((backup.contents().checkpoint(), backup.contents().last_sequence()), (END, last));
    }
}

#[test]
fn r22_a_change_does_not_shorten_a_copied_backup_if_it_lacks_a_quorum_or_a_later_checkpoint_is_stable() {
    let unready = journal(&records(&change(QUORUM - 1)));
    assert_eq!(copy(&unready).contents().last_sequence(), SequenceNumber(LAST));

    let later = Record::Stable(certified(SequenceNumber(8), Digest::ZERO).into_inner());
    let refused = journal(&[records(&change(QUORUM)), vec![later]].concat());
    assert_eq!(copy(&refused).contents().last_sequence(), SequenceNumber(LAST));
}

#[test]
fn r22_a_change_beside_another_operation_does_not_shorten_a_copied_backup() {
    let first = repeated_change(QUORUM, 2);
    assert_eq!(executor_after(&first).end_of_epoch(), None);
    assert_eq!(copy(&journal(&records(&first))).contents().last_sequence(), SequenceNumber(LAST));
}
