//! State transfer tests (R14). Installation is atomic: after a crash at any point, recovery finds either the old state or the new
//! one, and the replica then reaches the new one.

mod disk;
mod node;
mod serving;
mod source;

use disk::SharedDisk;
use node::{Died, Node};
use pbft_message::{ReplicaId, SequenceNumber, codec};
use pbft_protocol::agreement::Record;
use pbft_replica::{BackupError, ExecutionStage, ExecutorCommand, RestoredInto, restore_snapshot, save_snapshot};
use pbft_storage::{Disk, FetchedChunks, Journal, SnapshotReader, Snapshots};
use source::{BEFORE, Source, TARGET, newcomer};
use std::time::Duration;

/// The unsynced changes that survive a crash.
#[derive(Clone, Copy, Debug)]
enum Crash {
    Nothing,
    All,
    /// Every second directory change and sector.
    Parts,
}

impl Crash {
    const ALL: [Self; 3] = [Self::Nothing, Self::All, Self::Parts];

    fn apply(self, disk: &SharedDisk) {
        let mut number = 0;
        disk.crash(|_| {
            number += 1;
            match self {
                Self::Nothing => false,
                Self::All => true,
                Self::Parts => number % 2 == 1,
            }
        });
    }
}

/// The disk of a replica that executed up to `BEFORE` and then went offline.
fn lagging_disk(source: &Source) -> SharedDisk {
    let disk = source::new_disk();
    let mut node = Node::start(source, &disk);
    node.execute_before(source).unwrap();
    assert_eq!(node.executed(), BEFORE);
    disk
}

#[test]
fn r19_resent_replies_are_rate_limited_per_client() {
    let source = &Source::new();
    let mut node = Node::start(source, &lagging_disk(source));
    let [client, other] = [source::genesis().clients[0].signing_key, newcomer()];
    assert_eq!(node.resent_replies(client, 1000), 1000, "a reconnecting client gets all its replies");
    assert!(node.resent_replies(client, 10_000) < 5000);
    assert_eq!(node.resent_replies(other, 1), 0, "an unknown client gets no reply");
}

#[test]
fn r14_a_crash_at_any_operation_leaves_the_old_state_or_the_new_one_and_the_new_one_is_reached() {
    let source = &mut Source::new();
    let before = lagging_disk(source);
    let whole = before.copy();
    let begun = whole.operations();
    Node::start(source, &whole).catch_up(source).unwrap();
    let operations = whole.operations() - begun;
    assert!(operations > 20, "too few operations for journal, chunks, snapshot and compaction: {operations}");
    let (mut old, mut new) = (0, 0);
    for crash in Crash::ALL {
        for operation in 0..operations {
            let disk = before.copy();
            disk.fail_after(operation);
            assert_eq!(Node::try_start(source, &disk).and_then(|mut node| node.catch_up(source)), Err(Died), "{operation}");
            crash.apply(&disk);
            let mut again = Node::start(source, &disk);
            match again.executed() {
                BEFORE => old += 1,
                TARGET => new += 1,
                other => panic!("{crash:?} at {operation}: neither state, but {other}"),
            }
            assert_eq!(again.state_digest(), source.digest_at(again.executed()), "{crash:?} at {operation}");
            again.catch_up(source).unwrap();
            assert_eq!((again.executed(), again.state_digest()), (TARGET, source.digest_at(TARGET)));
            assert_eq!(disk.transfers(), Vec::<String>::new(), "{crash:?} at {operation}: the fetched chunks are removed");
        }
    }
    assert!(old > 20 && new > 5, "{old} {new}");
}

#[test]
fn r14_a_replica_that_dies_before_its_snapshot_is_saved_fetches_no_chunk_again() {
    let source = &mut Source::new();
    let disk = lagging_disk(source);
    let mut node = Node::start(source, &disk);
    node.dies_before_saving = true;
    assert_eq!(node.catch_up(source), Err(Died));
    assert!(node.chunks_fetched > 0);
    Crash::All.apply(&disk);
    let mut again = Node::start(source, &disk);
    assert_eq!((again.executed(), disk.transfers().len()), (BEFORE, 1));
    again.catch_up(source).unwrap();
    assert_eq!((again.executed(), again.chunks_fetched), (TARGET, 0));
}

#[test]
fn r14_an_interrupted_transfer_does_not_refetch_stored_chunks() {
    let source = &mut Source::new();
    let disk = lagging_disk(source);
    let mut node = Node::start(source, &disk);
    node.dies_after_chunks = Some(7);
    assert_eq!(node.catch_up(source), Err(Died));
    let before = node.chunks_fetched;
    Crash::All.apply(&disk);
    let mut again = Node::start(source, &disk);
    again.catch_up(source).unwrap();
    let whole = Node::start(source, &lagging_disk(source)).chunks_to_fetch(source);
    assert_eq!(before + again.chunks_fetched, whole);
    assert!(before >= 3 && again.chunks_fetched > 0, "{before} of {whole}");
}

#[test]
fn r14_a_transfer_pauses_on_a_full_disk_and_resumes_once_space_is_freed() {
    let source = &mut Source::new();
    let whole = Node::start(source, &lagging_disk(source)).chunks_to_fetch(source);
    let mut full_cases = 0;
    for free_bytes in [0, 1, 300, 1000, 2000] {
        let disk = lagging_disk(source);
        let mut node = Node::start(source, &disk);
        disk.set_free_space(Some(free_bytes));
        node.full_disk = Some(disk.clone());
        node.catch_up(source).unwrap();
        assert_eq!((node.executed(), node.state_digest()), (TARGET, source.digest_at(TARGET)), "{free_bytes}");
        full_cases += u32::from(node.waits >= 5);
        // Chunks that arrived while the disk was full are fetched again; stored ones are not.
        assert!(node.chunks_fetched >= whole, "{free_bytes}");
        assert_eq!(disk.transfers(), Vec::<String>::new());
    }
    assert!(full_cases >= 3, "the disk was full in {full_cases} of the cases");
}

#[test]
fn r14_a_durable_snapshot_keeps_the_chunks_fetched_for_a_newer_state() {
    let source = Source::new();
    let (disk, newer) = (SharedDisk::default(), SequenceNumber(TARGET.0 + 4));
    let (_, certificate) = source.later(newer);
    let mut execution = ExecutionStage::new(source.executor, vec![ReplicaId(0)], FetchedChunks::new(disk.clone()), 1000);
    execution.handle(Duration::ZERO, ExecutorCommand::Transfer(certificate)).unwrap();
    let fetched = [format!("transfer-{:020}.bin", newer.0)];
    assert_eq!(disk.transfers(), fetched);
    execution.handle(Duration::ZERO, ExecutorCommand::Saved(TARGET)).unwrap();
    assert_eq!(disk.transfers(), fetched);
    execution.handle(Duration::ZERO, ExecutorCommand::Saved(newer)).unwrap();
    assert_eq!(disk.transfers(), Vec::<String>::new());
}

#[test]
fn r08_the_clients_of_a_fetched_state_are_authorised_and_stay_so_after_a_restart() {
    let source = &mut Source::new();
    let disk = lagging_disk(source);
    let mut node = Node::start(source, &disk);
    assert!(!node.clients().contains(&newcomer()));
    node.catch_up(source).unwrap();
    for node in [node, Node::start(source, &disk)] {
        assert!(node.clients().contains(&newcomer()));
        assert_eq!(node.authorised, source.executor.authorised());
        assert!(node.authorised.contains_key(&newcomer()));
    }
}

#[test]
fn r14_a_backup_is_restored_into_a_home_that_has_the_certificate_but_not_the_state() {
    let source = &mut Source::new();
    let (state, certificate) = source.executor.frozen(TARGET).unwrap();
    let (mut backup, disk) = (SharedDisk::default(), source::new_disk());
    let mut snapshots = Snapshots::open(backup.clone(), &source::identity()).unwrap();
    save_snapshot(&mut snapshots, &state, &certificate, &[]).unwrap();
    let file = backup.list().unwrap().remove(0);
    let (mut journal, _) = Journal::open(disk.clone(), &source::identity(), |_, _| {}).unwrap();
    journal.commit(&[codec::encode(&Record::Stable((*source.stable).clone()))]).unwrap();

    let restore = || {
        let snapshot = SnapshotReader::open(backup.clone(), &file).unwrap();
        restore_snapshot((disk.clone(), disk.clone()), &source::identity(), snapshot, &source.stable)
    };
    assert_eq!(restore().unwrap(), RestoredInto::Journal);
    assert_eq!(Node::start(source, &disk).executed(), TARGET);
    assert!(matches!(restore(), Err(BackupError::NotNewer { here: TARGET, offered: TARGET })));
}
