//! Journal tests: commits, compaction and recovery after a crash at each disk operation. Also holds the shared helpers.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::panic, clippy::unwrap_used, reason = "tests")]

mod damage;
mod end;
mod evicted;
mod full;
mod large;
mod obsolete;
mod torn;

use super::compaction::{COMPACTION_FRAME_BYTES, frame_groups};
use super::frame::SECTOR;
use super::*;
use crate::{Damage, FileDisk, MemoryDisk, Unsynced};
use pbft_crypto::PublicKey;
use std::collections::BTreeMap;

/// A segment size that fits the header and 4 frames of [`group`].
const SEGMENT: u64 = 9 * SECTOR as u64;
const SECRET: [u8; 32] = [9; 32];

type Records = Vec<Vec<u8>>;

fn identity(owner: u8) -> Identity {
    Identity { cluster: Digest::from_bytes([1; 32]), owner: PublicKey::from_bytes([owner; 32]) }
}

impl<D: Disk> Journal<D> {
    /// Runs both steps of a compaction and removes all obsolete segments.
    fn compact(&mut self, live: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        self.begin_compaction(live)?;
        self.finish_compaction()?;
        self.remove_obsolete(usize::MAX)
    }
}

fn create<D: Disk>(disk: D) -> Journal<D> {
    Journal::create(disk, &identity(2), &SECRET, SEGMENT).unwrap()
}

fn open<D: Disk>(disk: D) -> Result<(Journal<D>, Records, Option<TornTail>), OpenError> {
    let mut records = Records::new();
    let (journal, torn) = Journal::open(disk, &identity(2), |_, record| records.push(record.to_vec()))?;
    Ok((journal, records, torn))
}

/// Two non-zero records that are unique to this commit. Their frame takes two sectors.
fn group(commit: u8) -> Records {
    vec![vec![commit; 600], vec![commit, 1, 1]]
}

fn groups(commits: std::ops::Range<u8>) -> Records {
    commits.flat_map(group).collect()
}

/// A journal with the commits `1..=count`, four to a segment.
fn committed(count: u8) -> Journal<MemoryDisk> {
    let mut journal = create(MemoryDisk::default());
    (1..=count).for_each(|commit| journal.commit(&group(commit)).unwrap());
    journal
}

fn after_crash(mut disk: MemoryDisk, keep: impl FnMut(Unsynced<'_>) -> bool) -> Result<(Records, Option<TornTail>), OpenError> {
    disk.crash(keep);
    open(disk).map(|(_, records, torn)| (records, torn))
}

/// A crash filter that keeps all directory changes and the first `sectors` unsynced sectors.
fn keep_first_sectors(mut sectors: usize) -> impl FnMut(Unsynced<'_>) -> bool {
    move |unsynced| match unsynced {
        Unsynced::Name { .. } => true,
        Unsynced::Write { .. } if sectors == 0 => false,
        Unsynced::Write { .. } => {
            sectors -= 1;
            true
        }
    }
}

/// Lets `operations` disk operations succeed and fails the next. A commit is a write and a sync. Starting a new segment adds 6
/// operations before those, or 9 if the segment was not preallocated.
fn fail_after(journal: &mut Journal<MemoryDisk>, operations: u64) {
    let disk = journal.disk_mut();
    disk.fail_at(disk.operations() + operations);
}

/// Runs `act` once per disk operation, with that operation failing, and passes the result and the disk to `check`. Returns the
/// number of operations.
fn fail_each<T>(
    before: &Journal<MemoryDisk>,
    act: impl Fn(&mut Journal<MemoryDisk>) -> T,
    mut check: impl FnMut(T, MemoryDisk),
) -> u64 {
    let mut whole = before.clone();
    let first = whole.disk_mut().operations();
    act(&mut whole);
    let last = whole.disk_mut().operations();
    for operation in first..last {
        let mut journal = before.clone();
        journal.disk_mut().fail_at(operation);
        let outcome = act(&mut journal);
        check(outcome, journal.into_disk());
    }
    last - first
}

#[test]
fn r15_records_in_many_segments_are_recovered_in_order_after_a_crash() {
    let mut disk = committed(20).into_disk();
    assert!(disk.list().unwrap().len() > 3);
    disk.crash(|_| false);
    let (mut journal, records, torn) = open(disk).unwrap();
    assert_eq!((records, torn), (groups(1..21), None));
    (21..30).for_each(|commit| journal.commit(&group(commit)).unwrap());
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap(), (groups(1..30), None));
}

#[test]
fn a_real_directory_holds_the_same_bytes_as_memory() {
    fn fill<D: Disk>(disk: D) -> D {
        let mut journal = create(disk);
        (1..10).for_each(|commit| journal.commit(&group(commit)).unwrap());
        journal.compact(&groups(3..7)).unwrap();
        journal.commit(&group(11)).unwrap();
        journal.into_disk()
    }
    let folder = tempfile::tempdir().unwrap();
    let (real, memory) = (&mut fill(FileDisk::open(folder.path()).unwrap()), &mut fill(MemoryDisk::default()));
    assert_eq!(real.list().unwrap(), memory.list().unwrap());
    for file in real.list().unwrap() {
        assert_eq!(real.read_at(&file, 0, u64::MAX).unwrap(), memory.read_at(&file, 0, u64::MAX).unwrap());
    }
    assert_eq!(open(real).unwrap().1, [groups(3..7), group(11)].concat());
}

#[test]
fn a_frame_larger_than_a_segment_gets_a_segment_of_its_own_size() {
    let mut journal = committed(1);
    journal.commit(&[vec![7; 5000]]).unwrap();
    journal.commit(&group(2)).unwrap();
    let mut disk = journal.into_disk();
    assert_eq!(disk.size("journal-00000002.log").unwrap(), (segment::HEADER + frame::length(&[vec![7; 5000]])) as u64);
    assert_eq!(disk.size("journal-00000003.log").unwrap(), SEGMENT);
    let expected = [group(1), vec![vec![7; 5000]], group(2)].concat();
    assert_eq!(after_crash(disk, |_| false).unwrap(), (expected, None));
}

#[test]
fn bytes_counts_from_the_compaction_point_and_survives_a_restart() {
    let mut journal = committed(8);
    let one = frame::length(&group(1)) as u64;
    assert_eq!(journal.bytes(), 8 * one);
    journal.compact(&groups(1..9)).unwrap();
    assert_eq!(journal.bytes(), 0);
    (0..5).for_each(|commit| journal.commit(&group(commit)).unwrap());
    assert_eq!(open(journal.into_disk()).unwrap().0.bytes(), 5 * one);
}

#[test]
fn an_empty_commit_writes_nothing() {
    let mut journal = committed(1);
    let before = journal.clone();
    journal.commit(&Records::new()).unwrap();
    assert_eq!(journal, before);
}

#[test]
fn r16_a_journal_is_created_once_and_an_empty_directory_is_refused() {
    assert!(matches!(open(MemoryDisk::default()), Err(OpenError::Empty)));
    let disk = committed(1).into_disk();
    let again = Journal::create(disk, &identity(2), &SECRET, SEGMENT);
    assert!(matches!(again, Err(CreateError::Exists { file }) if file == "journal-00000001.log"));
}

#[test]
fn r16_an_interrupted_create_leaves_an_empty_directory_or_an_empty_journal() {
    for operation in 0..11 {
        for kept in [0, 1, usize::MAX] {
            let mut disk = MemoryDisk::default();
            disk.fail_at(operation);
            assert!(matches!(Journal::create(&mut disk, &identity(2), &SECRET, SEGMENT), Err(CreateError::Disk(_))));
            disk.crash(keep_first_sectors(kept));
            match open(&mut disk) {
                Ok((_, records, torn)) => assert_eq!((records, torn), (Records::new(), None)),
                Err(error) => {
                    assert!(matches!(error, OpenError::Empty), "{error}");
                    create(disk).commit(&group(1)).unwrap();
                }
            }
        }
    }
}

#[test]
fn read_reports_each_record_with_its_location_and_changes_nothing() {
    let mut journal = committed(12);
    journal.compact(&groups(1..9)).unwrap();
    (9..20).for_each(|commit| journal.commit(&group(commit)).unwrap());
    fail_after(&mut journal, 1);
    assert!(journal.commit(&[vec![8; 900]]).is_err());
    let (file, offset, first, newest) = (journal.file.clone(), journal.end, journal.obsolete.start, journal.segment.number);
    let key = journal.key.clone();
    let mut disk = journal.into_disk();
    disk.crash(keep_first_sectors(1));
    let before = disk.clone();
    let mut records = Records::new();
    let mut content = BTreeMap::new();
    let summary = Journal::read(&mut disk, |location, record| {
        let bytes = content.entry(location.file.to_owned()).or_insert_with(|| {
            let mut bytes = before.clone().read_at(location.file, 0, u64::MAX).unwrap();
            key.whiten(&mut bytes);
            bytes
        });
        let at = location.offset as usize;
        assert_eq!(bytes[at..at + record.len()], *record);
        records.push(record.to_vec());
    });
    let summary = summary.unwrap();
    assert_eq!((summary.identity, records), (identity(2), groups(1..20)));
    assert_eq!((summary.segments, summary.frames, summary.records), (newest - first + 1, 12, 38));
    assert_eq!(summary.bytes, (11 * frame::length(&group(1)) + frame::length(&groups(1..9))) as u64);
    assert_eq!(summary.torn, Some(TornTail { file, offset, bytes: SECTOR as u64 }));
    assert_eq!(disk, before);
}

#[test]
fn seal_writes_an_empty_frame_only_after_a_frame_with_records() {
    let mut journal = committed(0);
    let seal = |journal: &mut Journal<MemoryDisk>| {
        let before = journal.end;
        journal.seal().unwrap();
        journal.end - before
    };
    assert_eq!(seal(&mut journal), 0, "a new journal needs no seal");
    journal.commit(&group(1)).unwrap();
    assert_eq!((seal(&mut journal), seal(&mut journal)), (SECTOR as u64, 0));
    let (mut journal, records, _) = open(journal.into_disk()).unwrap();
    assert_eq!((records, seal(&mut journal)), (group(1), 0));
    journal.commit(&group(2)).unwrap();
    let (mut journal, _, _) = open(journal.into_disk()).unwrap();
    assert_eq!(seal(&mut journal), SECTOR as u64);
    journal.compact(&groups(1..3)).unwrap();
    assert_eq!(seal(&mut journal), 0, "compaction frames cannot be torn");
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap(), (groups(1..3), None));
}

#[test]
fn the_next_segment_is_preallocated_while_the_second_half_of_this_one_fills() {
    let size = 8 << 20;
    let mut journal = Journal::create(MemoryDisk::default(), &identity(2), &SECRET, size).unwrap();
    let mut max_growth = 0;
    while journal.segment.number < 3 {
        let before = journal.disk.used();
        journal.commit(&[vec![1; 300_000]]).unwrap();
        max_growth = max_growth.max(journal.disk.used() - before);
        assert!(journal.end > size / 2 || journal.preallocated == 0);
    }
    assert_eq!(max_growth, ZERO_FILL_BYTES as u64, "no commit writes more zeros than this");
}

#[test]
fn r15_a_failed_write_or_sync_poisons_the_journal() {
    let operations = fail_each(
        &committed(1),
        |journal| {
            let failed = journal.commit(&group(2));
            (failed.is_err()).then(|| {
                let operations = journal.disk.operations();
                assert!(matches!(failed, Err(JournalError::Disk(_))));
                assert!(matches!(journal.commit(&group(5)), Err(JournalError::Poisoned)));
                assert!(matches!(journal.compact(&group(5)), Err(JournalError::Poisoned)));
                assert_eq!(journal.disk.operations(), operations, "the disk is left alone");
            })
        },
        |failed, _| assert!(failed.is_some()),
    );
    assert_eq!(operations, 5, "write and sync, and for the next segment create, zeros, sync");
}

#[test]
fn r15_a_crash_at_any_operation_of_a_commit_loses_nothing_that_was_acknowledged() {
    let mut rotations = 0;
    for before in 1..9 {
        let operations = fail_each(
            &committed(before),
            |journal| journal.commit(&group(before + 1)),
            |outcome, disk| {
                assert!(outcome.is_err());
                for kept in [0, 1, 2, usize::MAX] {
                    let (records, _) = after_crash(disk.clone(), keep_first_sectors(kept)).unwrap();
                    assert!(records == groups(1..before + 1) || records == groups(1..before + 2));
                }
            },
        );
        rotations += u64::from(operations == 8);
    }
    assert!(rotations >= 2);
}

/// A crash filter that keeps the nth directory change if bit n of `survivors` is set, and loses all unsynced writes.
fn keep_names(survivors: u32) -> impl FnMut(Unsynced<'_>) -> bool {
    let mut asked = 0;
    move |unsynced| {
        if matches!(unsynced, Unsynced::Write { .. }) {
            return false;
        }
        asked += 1;
        survivors >> (asked - 1) & 1 == 1
    }
}

/// `kill -9` leaves unsynced data in the page cache. Records that a restart has read must survive a later power loss.
#[test]
fn r15_records_read_by_open_are_durable_even_if_the_process_died_before_its_sync() {
    let check = |disk: MemoryDisk| {
        let (mut journal, records, _) = open(disk).unwrap();
        for survivors in 0..32 {
            let again = after_crash(journal.disk.clone(), keep_names(survivors)).unwrap();
            assert_eq!(again, (records.clone(), None));
        }
        journal.commit(&group(50)).unwrap();
        let again = after_crash(journal.into_disk(), |_| false).unwrap();
        assert_eq!(again, ([records, group(50)].concat(), None));
    };
    for before in 1..9 {
        fail_each(&committed(before), |journal| journal.commit(&group(before + 1)), |_, disk| check(disk));
    }
    fail_each(&committed(8), |journal| journal.compact(&groups(4..7)), |_, disk| check(disk));
}

#[test]
fn compaction_replaces_all_records_and_removes_the_older_segments() {
    let mut journal = committed(12);
    journal.compact(&groups(5..8)).unwrap();
    let number = journal.segment.number;
    assert_eq!(journal.disk_mut().list().unwrap(), [END_FILE.to_owned(), segment::name(number)]);
    journal.commit(&group(20)).unwrap();
    (0..3).for_each(|_| journal.compact(&[groups(5..8), group(20)].concat()).unwrap());
    journal.commit(&group(21)).unwrap();
    let expected = [groups(5..8), group(20), group(21)].concat();
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap(), (expected, None));
}

#[test]
fn empty_and_multi_frame_compactions_are_recovered() {
    let mut journal = committed(5);
    journal.compact(&Records::new()).unwrap();
    assert_eq!(after_crash(journal.disk.clone(), |_| false).unwrap(), (Records::new(), None));
    let large: Records =
        (1..8).map(|byte| vec![byte; COMPACTION_FRAME_BYTES / 3]).chain([vec![9; COMPACTION_FRAME_BYTES + 1]]).collect();
    assert_eq!(frame_groups(&large).iter().map(|group| group.len()).collect::<Vec<_>>(), [2, 2, 2, 1, 1]);
    journal.compact(&large).unwrap();
    journal.commit(&group(1)).unwrap();
    let expected = [large, group(1)].concat();
    assert!(after_crash(journal.into_disk(), |_| false).unwrap() == (expected, None));
}

#[test]
fn r15_a_crash_at_any_operation_of_a_compaction_leaves_the_old_or_the_compacted_records() {
    let (old, new) = (groups(1..9), groups(4..7));
    let both = [old.clone(), new.clone()].concat();
    let mut found = [false; 3];
    let operations = fail_each(
        &committed(8),
        |journal| journal.compact(&groups(4..7)),
        |outcome, disk| {
            assert!(outcome.is_err());
            for kept in [0, 1, 2, 3, 4, 5, usize::MAX] {
                let mut crashed = disk.clone();
                crashed.crash(keep_first_sectors(kept));
                let (mut journal, records, torn) = open(crashed).unwrap();
                let which = [&old, &both, &new].iter().position(|expected| **expected == records);
                found[which.unwrap_or_else(|| panic!("{records:?}"))] = true;
                assert_eq!(torn, None);
                let files = journal.disk_mut().list().unwrap();
                assert_eq!(files[1..], (journal.obsolete.start..=journal.segment.number).map(segment::name).collect::<Vec<_>>());
                journal.compact(&new).unwrap();
                journal.commit(&group(9)).unwrap();
                assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap().0, [new.clone(), group(9)].concat());
            }
        },
    );
    assert!(operations >= 9, "frames, header, sync, rename, sync, header, sync, and a removal for each old segment");
    assert_eq!(found, [true; 3]);
}

#[test]
fn records_committed_during_a_compaction_are_kept() {
    let mut journal = committed(7);
    journal.begin_compaction(&groups(5..8)).unwrap();
    (20..40).for_each(|commit| journal.commit(&group(commit)).unwrap());
    let later = groups(20..40);
    let all = [groups(1..8), groups(5..8), later.clone()].concat();
    assert_eq!(after_crash(journal.disk.clone(), |_| false).unwrap(), (all, None));
    let (oldest, newest) = (journal.pending.clone().unwrap().header.number, journal.segment.number);
    assert!(newest > oldest + 3);
    journal.finish_compaction().unwrap();
    journal.finish_compaction().unwrap();
    journal.remove_obsolete(usize::MAX).unwrap();
    let mut segments = journal.disk.list().unwrap();
    segments.retain(|file| segment::number(file).is_some());
    assert_eq!(segments, (oldest..=newest).map(segment::name).collect::<Vec<_>>());
    assert_eq!(journal.bytes(), 20 * frame::length(&group(20)) as u64);
    let (mut again, records, _) = open(journal.into_disk()).unwrap();
    assert_eq!((records, again.bytes()), ([groups(5..8), later.clone()].concat(), 20 * frame::length(&group(20)) as u64));
    again.commit(&group(40)).unwrap();
    assert_eq!(after_crash(again.into_disk(), |_| false).unwrap().0, [groups(5..8), later, group(40)].concat());
}

#[test]
fn an_unfinished_compaction_is_abandoned_by_the_next_one_and_by_a_restart() {
    let mut journal = committed(7);
    journal.begin_compaction(&groups(5..8)).unwrap();
    journal.commit(&group(8)).unwrap();
    journal.begin_compaction(&groups(6..9)).unwrap();
    journal.commit(&group(9)).unwrap();
    let (mut again, _, _) = open(journal.disk.clone()).unwrap();
    let before = again.disk.list().unwrap();
    again.finish_compaction().unwrap();
    assert_eq!(again.disk.list().unwrap(), before, "a restart forgets the pending compaction");
    journal.finish_compaction().unwrap();
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap().0, groups(6..10));
}

#[test]
fn r15_any_subset_of_the_removals_of_a_compaction_may_survive_a_crash() {
    let mut journal = committed(12);
    journal.compact(&groups(4..7)).unwrap();
    for survivors in 0..32u32 {
        assert_eq!(after_crash(journal.disk.clone(), keep_names(survivors)).unwrap(), (groups(4..7), None));
    }
}

#[test]
fn r15_open_rewrites_a_frame_whose_sync_failed() {
    let mut journal = committed(2);
    let after_write = journal.disk.operations() + 1;
    journal.disk.fail_at(after_write);
    assert!(matches!(journal.commit(&group(3)), Err(JournalError::Disk(_))));
    // The process exits, but the page cache still holds the frame that never reached the disk.
    let (journal, records, torn) = open(journal.into_disk()).unwrap();
    assert_eq!((records, torn), (groups(1..4), None));
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap(), (groups(1..4), None));
}

#[test]
fn r16_a_journal_without_a_cluster_is_bound_to_one_once() {
    let unbound = Identity { cluster: Digest::ZERO, ..identity(2) };
    let journal = Journal::create(MemoryDisk::default(), &unbound, &SECRET, SEGMENT).unwrap();
    let mut disk = journal.into_disk();
    assert!(matches!(open(disk.clone()), Err(OpenError::Foreign { .. })));
    let other = Identity { cluster: Digest::from_bytes([7; 32]), ..identity(2) };
    for owner in [identity(3), identity(2), other] {
        Journal::bind(&mut disk, &owner).unwrap();
    }
    disk.crash(|_| false);
    let (mut journal, records, _) = open(disk).unwrap();
    assert_eq!(records, Records::new());
    journal.commit(&group(1)).unwrap();
    assert_eq!(open(journal.into_disk()).unwrap().1, groups(1..2));
}

#[test]
fn r16_a_crash_while_a_journal_is_bound_leaves_it_bound_or_not() {
    let unbound = Identity { cluster: Digest::ZERO, ..identity(2) };
    let made = Journal::create(MemoryDisk::default(), &unbound, &SECRET, SEGMENT).unwrap().into_disk();
    let mut whole = made.clone();
    Journal::bind(&mut whole, &identity(2)).unwrap();
    for operation in made.operations()..whole.operations() {
        let mut disk = made.clone();
        disk.fail_at(operation);
        assert!(Journal::bind(&mut disk, &identity(2)).is_err());
        disk.crash(|_| operation % 2 == 0);
        Journal::bind(&mut disk, &identity(2)).unwrap();
        assert_eq!(open(disk).unwrap().1, Records::new(), "operation {operation}");
    }
}
