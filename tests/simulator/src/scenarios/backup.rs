//! Tests of backup and restore on the disks that a simulated run leaves behind.

use crate::options::Options;
use crate::plan::{Activities, Plan};
use crate::run::start_all;
use crate::service::new_store;
use crate::world::World;
use crate::world::disk::SharedDisk;
use pbft_message::{Blob, Checkpoint, CommitCertificate, ReplicaId, SequenceNumber, StableCertificate, codec};
use pbft_protocol::agreement::{Alarm, Record, verify_records};
use pbft_protocol::execution::{FrozenState, SavedStateError};
use pbft_protocol::service::Service;
use pbft_replica::{
    Backup, BackupError, InvalidBackup, Recovered, RestoredInto, create_learner, import_restored_batches, newest_stable_state,
    recover, replay_backup, restore_backup, restore_snapshot, verify_backup, verify_snapshot,
};
use pbft_services::kv::KeyValueStore;
use pbft_storage::{
    Disk, Identity, Journal, MemoryDisk, SnapshotError, SnapshotReader, Snapshots, is_snapshot, write_backup, write_snapshot,
};
use std::collections::BTreeSet;
use std::time::Duration;

const FILE: &str = "backup";

/// Two handles on one disk.
fn handles(disk: MemoryDisk) -> (SharedDisk, SharedDisk) {
    let shared = SharedDisk::of(disk);
    (shared.clone(), shared)
}

/// Starts a run without faults.
fn started_run() -> World {
    let options = Options { lies: vec![], faults: BTreeSet::new(), replicas: Some(4), requests: Some(200) };
    let plan = Plan { snapshot_bytes: 4 << 10, activities: Activities::NONE, ..Plan::draw(1, &options) };
    let mut world = World::new(1, plan, &[0, 1, 2, 3], |_| false, false);
    start_all(&mut world);
    world
}

/// Completes a run without faults. Also returns an early copy of replica 3's disk.
fn finished_run() -> (World, MemoryDisk) {
    let mut world = started_run();
    while world.processes[3].running.as_ref().is_none_or(|running| running.replica.executed().0 == 0) {
        world.run_until(world.now + Duration::from_millis(1));
    }
    let early = world.processes[3].disk.copy();
    world.heal();
    world.check_liveness();
    world.settle();
    assert_eq!(world.verdict.violation(), None);
    (world, early)
}

/// The state that a backup of this disk would hold, and its certificate.
fn newest(world: &World, disk: MemoryDisk) -> Result<(FrozenState, StableCertificate), BackupError> {
    let service = new_store(&world.authenticator.genesis().service);
    newest_stable_state(handles(disk), service, &world.authenticator)
}

/// Writes a backup of one replica to a new disk.
fn backup(world: &World, of: usize) -> (MemoryDisk, SequenceNumber) {
    let process = &world.processes[of];
    let (state, certificate) = newest(world, process.disk.copy()).unwrap();
    let mut disk = MemoryDisk::default();
    let owner = (&process.identity, certificate.sequence.0);
    write_snapshot(&mut disk, FILE, owner, &state.header(&certificate, &[]), state.chunks().map(Ok)).unwrap();
    (disk, certificate.sequence)
}

fn open(file: &MemoryDisk) -> Result<SnapshotReader<MemoryDisk>, SnapshotError> {
    SnapshotReader::open(file.clone(), FILE)
}

fn restore(world: &World, file: &MemoryDisk, disk: &SharedDisk, identity: &Identity) -> Result<RestoredInto, BackupError> {
    let (certificate, _) = verify_snapshot(open(file).unwrap(), &world.authenticator).unwrap();
    restore_snapshot((disk.clone(), disk.clone()), identity, open(file).unwrap(), &certificate)
}

fn recovered(world: &World, id: usize, disk: MemoryDisk) -> Recovered<SharedDisk, KeyValueStore> {
    let process = &world.processes[id];
    let service = new_store(&world.authenticator.genesis().service);
    let now = process.now(Duration::ZERO);
    let (journal, snapshots) = handles(disk);
    recover(
        (journal, snapshots.clone(), snapshots),
        &process.identity,
        service,
        process.config.clone(),
        world.authenticator.signer(ReplicaId(process.index), process.secret.clone()),
        now,
        verify_records,
    )
    .unwrap()
}

fn records(disk: MemoryDisk) -> Vec<Record> {
    let mut records = Vec::new();
    Journal::read(disk, |_, bytes| records.push(codec::decode(bytes).unwrap())).unwrap();
    records
}

#[test]
fn r14_a_backup_holds_the_newest_stable_state_and_verifies_with_only_the_genesis() {
    let (world, _) = finished_run();
    for id in 0..4 {
        let (file, sequence) = backup(&world, id);
        let running = world.processes[id].running.as_ref().unwrap();
        assert_eq!(sequence, running.replica.low_watermark());
        let (certificate, state) = verify_snapshot(open(&file).unwrap(), &world.authenticator).unwrap();
        assert_eq!((certificate.sequence, state.digest()), (sequence, certificate.digest));
        assert_eq!(Some(certificate), running.replica.stable_certificate().cloned());
    }
}

#[test]
fn r09_a_backup_skips_a_damaged_snapshot_if_an_intact_one_exists() {
    let (world, _) = finished_run();
    let mut disk = world.processes[0].disk.copy();
    let whole = disk.list().unwrap().into_iter().filter(|file| is_snapshot(file)).max().unwrap();
    let size = disk.size(&whole).unwrap();
    let half = disk.read_at(&whole, 0, size / 2).unwrap();
    let damaged = "snapshot-00000000000000099999.bin";
    disk.create(damaged).unwrap();
    disk.write_at(damaged, 0, &half).unwrap();
    let (_, certificate) = newest(&world, disk.clone()).unwrap();
    assert_eq!(certificate.sequence, world.processes[0].running.as_ref().unwrap().replica.low_watermark());
    for snapshot in disk.list().unwrap().into_iter().filter(|file| is_snapshot(file)) {
        disk.damage(&snapshot, |bytes| bytes.truncate(bytes.len() / 2));
    }
    assert!(matches!(newest(&world, disk), Err(BackupError::Snapshot(SnapshotError::Damaged { .. }))));
}

#[test]
#[ignore = "verifies a backup for each kind and place of damage"]
fn a_backup_with_any_byte_changed_cut_or_added_is_refused() {
    let (world, _) = finished_run();
    let (file, _) = backup(&world, 0);
    let length = file.clone().size(FILE).unwrap() as usize;
    let refused = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut damaged = file.clone();
        damaged.damage(FILE, |bytes| change(bytes));
        match open(&damaged).map_err(BackupError::from).and_then(|reader| verify_snapshot(reader, &world.authenticator)) {
            Ok(_) => panic!("accepted"),
            Err(error) => error.to_string(),
        }
    };
    for at in (0..length).step_by(97).chain([length - 1]) {
        let text = refused(&|bytes: &mut Vec<u8>| bytes[at] ^= 1);
        assert!(text.contains("offset") || text.contains("format"), "byte {at}: {text}");
        let text = refused(&|bytes: &mut Vec<u8>| bytes.truncate(at));
        assert!(text.contains("offset"), "cut at {at}: {text}");
    }
    assert!(refused(&|bytes: &mut Vec<u8>| bytes.push(0)).contains("offset"));
}

#[test]
fn a_backup_whose_sequence_number_differs_from_its_certificate_is_refused() {
    let (world, _) = finished_run();
    let (file, sequence) = backup(&world, 0);
    let mut snapshot = open(&file).unwrap();
    let (owner, header) = ((&world.processes[0].identity, sequence.0 + 1), snapshot.header().to_vec());
    let chunks = std::iter::from_fn(|| snapshot.next_chunk().transpose());
    let mut forged = MemoryDisk::default();
    write_snapshot(&mut forged, FILE, owner, &header, chunks).unwrap();
    let refused = verify_snapshot(open(&forged).unwrap(), &world.authenticator);
    assert!(matches!(refused, Err(BackupError::SavedState(SavedStateError::WrongState))));
}

#[test]
fn r14_restore_is_atomic_and_the_replica_resumes_from_the_backup() {
    let (world, early) = finished_run();
    let (file, sequence) = backup(&world, 0);
    let identity = world.processes[3].identity;
    let mut fresh = MemoryDisk::default();
    Journal::create(&mut fresh, &identity, &[3; 32], world.plan.segment_bytes).unwrap();
    for before in [fresh, early] {
        let promises = records(before.clone());
        let old = recovered(&world, 3, before.clone());
        assert!(old.replica.low_watermark() < sequence);
        let whole = SharedDisk::of(before.clone());
        assert_eq!(restore(&world, &file, &whole, &identity).unwrap(), RestoredInto::Journal);
        let new = recovered(&world, 3, whole.copy());
        assert_eq!((new.executor.executed(), new.replica.low_watermark()), (sequence, sequence));
        let again = restore(&world, &file, &whole, &identity);
        assert!(matches!(again, Err(BackupError::NotNewer { here, offered }) if here == offered));

        // Fail at the first, the middle and the last operations, skipping most of the many chunk writes.
        let operations = whole.copy().operations() - before.operations();
        for fails_after in (0..8).chain([operations / 2]).chain(operations.saturating_sub(12)..operations) {
            let disk = SharedDisk::of(before.clone());
            disk.fail_after(fails_after);
            let failed = restore(&world, &file, &disk, &identity).is_err();
            disk.crash(|_| false);
            assert!(records(disk.copy()).starts_with(&promises), "no promise is forgotten");
            let new = recovered(&world, 3, disk.copy());
            assert!(new.replica.view() >= old.replica.view());
            let executed = new.executor.executed();
            assert!(executed == sequence || (failed && executed == old.executor.executed()));
        }
    }
}

#[test]
fn r16_restore_without_a_journal_writes_only_the_snapshot() {
    let (world, _) = finished_run();
    let (file, sequence) = backup(&world, 0);
    let identity = world.processes[3].identity;
    let disk = SharedDisk::default();
    assert_eq!(restore(&world, &file, &disk, &identity).unwrap(), RestoredInto::NoJournal);
    assert_eq!(Snapshots::open(disk.clone(), &identity).unwrap().list().unwrap(), [sequence.0]);
    assert!(Journal::read(disk, |_, _| {}).is_err());
}

#[test]
fn restore_refuses_a_halted_diverged_or_foreign_replica() {
    let (world, _) = finished_run();
    let (file, sequence) = backup(&world, 0);
    let process = &world.processes[3];
    let with = |record: Record| {
        let mut disk = MemoryDisk::default();
        let mut journal = Journal::create(&mut disk, &process.identity, &[3; 32], world.plan.segment_bytes).unwrap();
        journal.commit(&[codec::encode(&record)]).unwrap();
        drop(journal);
        let shared = SharedDisk::of(disk);
        let error = restore(&world, &file, &shared, &process.identity).unwrap_err();
        assert_eq!(records(shared.copy()), [record]);
        assert_eq!(Snapshots::open(shared, &process.identity).unwrap().list().unwrap(), [0; 0]);
        error
    };
    let halted = with(Record::Halted(Alarm::Diverged(SequenceNumber(1))));
    assert!(matches!(halted, BackupError::Halted(_)));
    let own = Checkpoint { sequence, digest: pbft_crypto::Digest::of("another", &[]), replica: ReplicaId(3) };
    let signer = world.authenticator.signer(own.replica, process.secret.clone());
    let diverged = with(Record::Checkpoint(signer.sign(own).into_inner()));
    assert!(matches!(diverged, BackupError::Diverged(at) if at == sequence));

    let foreign = Identity { cluster: pbft_crypto::Digest::of("another", &[]), ..process.identity };
    let refused = restore(&world, &file, &SharedDisk::default(), &foreign).unwrap_err();
    assert!(matches!(refused, BackupError::Snapshot(SnapshotError::Foreign { .. })));
}

fn store(world: &World) -> KeyValueStore {
    new_store(&world.authenticator.genesis().service)
}

fn extract(world: &World, disk: MemoryDisk) -> Result<Backup, BackupError> {
    Backup::extract(handles(disk), store(world), &world.authenticator)
}

/// Runs until a backup of replica 0 ends with at least two batches, after a stable state or without one, and writes that backup.
fn backup_with_batches(world: &mut World, has_state: bool) -> (MemoryDisk, SequenceNumber) {
    let executed = |world: &World| world.processes[0].running.as_ref().map(|running| running.replica.executed());
    while world.now < Duration::from_secs(60) {
        let before = executed(world);
        world.run_until(world.now + Duration::from_micros(200));
        if executed(world) == before {
            continue;
        }
        let Ok(backup) = extract(world, world.processes[0].disk.copy()) else { continue };
        let contents = backup.contents();
        if contents.certificate().is_some() == has_state && contents.last_sequence() >= contents.checkpoint().plus(2) {
            let mut file = MemoryDisk::default();
            backup.write(&mut file, FILE).unwrap();
            return (file, contents.last_sequence());
        }
    }
    panic!("no such backup");
}

#[test]
fn r14_a_backup_holds_every_committed_batch_and_restores_them_with_or_without_a_journal() {
    let mut world = started_run();
    for has_state in [false, true] {
        let (file, last) = backup_with_batches(&mut world, has_state);
        let committed = |record| if let Record::Committed(certificate) = record { Some(certificate.sequence) } else { None };
        assert_eq!(records(world.processes[0].disk.copy()).into_iter().filter_map(committed).max(), Some(last));
        let contents = verify_backup(open(&file).unwrap(), &world.authenticator).unwrap();
        assert_eq!(contents.last_sequence(), last);
        let replayed = replay_backup(open(&file).unwrap(), store(&world), &world.authenticator).unwrap().snapshot();
        let initial = store(&world).snapshot();
        assert!((0..replayed.chunk_count()).any(|index| replayed.chunk(index) != initial.chunk(index)));

        let (identity, segment_bytes) = (world.processes[3].identity, world.plan.segment_bytes);
        for expected in [RestoredInto::Journal, RestoredInto::NoJournal] {
            let disk = SharedDisk::default();
            if expected == RestoredInto::Journal {
                Journal::create(disk.clone(), &identity, &[3; 32], segment_bytes).unwrap();
            }
            let restore = || restore_backup((disk.clone(), disk.clone()), &identity, open(&file).unwrap(), &contents);
            assert_eq!(restore().unwrap(), expected);
            assert!(matches!(restore(), Err(BackupError::NotNewer { offered, .. }) if offered == last));
            if expected == RestoredInto::NoJournal {
                let mut journal = create_learner(disk.clone(), &identity, &[3; 32], segment_bytes).unwrap();
                assert!(import_restored_batches(disk.clone(), &identity, &mut journal).unwrap().is_some());
            }
            assert_eq!(recovered(&world, 3, disk.copy()).replica.progress().committed, last);
            assert_eq!(extract(&world, disk.copy()).unwrap().contents().last_sequence(), last);
        }
    }
}

#[test]
fn a_backup_with_a_missing_forged_or_exchanged_batch_is_refused() {
    type Batches = Vec<(CommitCertificate, Option<Blob>)>;
    let mut world = started_run();
    let (file, _) = backup_with_batches(&mut world, true);
    let assert_refused = |change: fn(&mut Batches), expected: &str| {
        let mut reader = open(&file).unwrap();
        let mut batches: Batches = reader.take_attachments().iter().map(|batch| codec::decode(batch).unwrap()).collect();
        change(&mut batches);
        let (checkpoint, header) = (reader.sequence(), reader.header().to_vec());
        let (origin, chunks) = ((&world.processes[0].identity, checkpoint), std::iter::from_fn(|| reader.next_chunk().transpose()));
        let mut forged = MemoryDisk::default();
        write_backup(&mut forged, FILE, origin, (&header, batches.iter().map(codec::encode).collect()), chunks).unwrap();
        let error = verify_backup(open(&forged).unwrap(), &world.authenticator).unwrap_err();
        assert!(matches!(error, InvalidBackup::Batch { sequence, .. } if sequence.0 == checkpoint + 1), "{error}");
        assert!(error.to_string().contains(expected), "{error}");
        assert!(replay_backup(open(&forged).unwrap(), store(&world), &world.authenticator).is_err());
    };
    assert_refused(|batches| drop(batches.remove(0)), "is for sequence number");
    assert_refused(|batches| batches[0].0.commits.truncate(2), "its certificate fails");
    assert_refused(|batches| batches[0].0.commits = batches[1].0.commits.clone(), "its certificate fails");
    assert_refused(|batches| batches[0].1 = batches[1].1.clone(), "not the batch that its certificate names");
    assert_refused(|batches| batches[0].1 = None, "not the batch that its certificate names");
}
