//! Tests that the loss of a journal's end is noticed, and that no crash, full disk or earlier release looks like one (R15).

use super::*;

fn missing(disk: MemoryDisk) -> String {
    match Journal::read(disk, |_, _| {}) {
        Err(OpenError::MissingSegment { file }) => file,
        other => panic!("{other:?}"),
    }
}

fn without(disk: &MemoryDisk, files: impl IntoIterator<Item = String>) -> MemoryDisk {
    let mut disk = disk.clone();
    files.into_iter().for_each(|file| disk.remove(&file).unwrap());
    disk
}

fn is_end_recorded(disk: &MemoryDisk) -> bool {
    Journal::inspect(disk.clone(), |_, _| {}).unwrap().is_end_recorded
}

/// The commits `1..=count` as the releases without an end file wrote them.
fn released(count: u8) -> MemoryDisk {
    let mut disk = without(&committed(count).into_disk(), [END_FILE.to_owned()]);
    for file in disk.list().unwrap().iter().filter(|file| is_segment(file)) {
        disk.damage(file, |bytes| {
            let header = Header::decode(&bytes[..SECTOR]).ok().unwrap();
            bytes[..SECTOR].copy_from_slice(&Header { has_end_file: false, ..header }.encode());
        });
    }
    disk.sync_directory().unwrap();
    disk
}

#[test]
fn r15_the_loss_of_any_set_of_files_is_noticed() {
    let mut disk = committed(13).into_disk();
    let files: Vec<String> = disk.list().unwrap().into_iter().filter(|file| !segment::is_temporary(file)).collect();
    assert_eq!(files.len(), 5);
    for subset in 1..1 << files.len() {
        let lost: Vec<String> = (0..files.len()).filter(|at| subset >> at & 1 == 1).map(|at| files[at].clone()).collect();
        match open(without(&disk, lost.clone())).map(|_| ()) {
            Err(OpenError::MissingSegment { file }) => assert!(lost.contains(&file), "{file} of {lost:?}"),
            Err(OpenError::Empty) => assert_eq!(lost.iter().filter(|file| is_segment(file)).count(), 4),
            other => panic!("without {lost:?}: {other:?}"),
        }
    }
}

#[test]
fn r15_a_lost_compaction_point_is_named_although_obsolete_segments_remain() {
    let mut journal = committed(12);
    journal.begin_compaction(&group(12)).unwrap();
    journal.finish_compaction().unwrap();
    assert_eq!(missing(without(&journal.disk, [segment::name(4)])), segment::name(4));
}

#[test]
fn r15_zeros_from_any_frame_of_a_sealed_journal_on_are_refused() {
    let mut journal = committed(3);
    journal.seal().unwrap();
    let zeroed_from = |sector: usize| {
        let mut disk = journal.disk.clone();
        disk.damage(&journal.file, |bytes| bytes[sector * SECTOR..].fill(0));
        open(disk).map(|(_, records, _)| records)
    };
    for sector in 1..7 {
        let Err(OpenError::Damaged { offset, damage: Damage::Frame, .. }) = zeroed_from(sector) else { panic!("sector {sector}") };
        assert_eq!(offset as usize, (sector - (sector + 1) % 2) * SECTOR);
    }
    assert_eq!(zeroed_from(7).unwrap(), groups(1..4), "the seal holds no record");
}

#[test]
fn r15_zeros_over_an_unfinished_compaction_are_refused() {
    let mut journal = committed(1);
    journal.begin_compaction(&group(1)).unwrap();
    journal.disk.damage(&segment::name(2), |bytes| bytes[SECTOR..].fill(0));
    assert!(matches!(open(journal.into_disk()), Err(OpenError::Damaged { offset: 512, damage: Damage::Frame, .. })));
}

#[test]
fn r15_a_damaged_or_foreign_end_file_is_refused() {
    let mut other = Journal::create(MemoryDisk::default(), &identity(2), &[1; 32], SEGMENT).unwrap().into_disk();
    let foreign = other.read_at(END_FILE, 0, u64::MAX).unwrap();
    type Change<'a> = &'a dyn Fn(&mut Vec<u8>);
    let changes: [Change<'_>; 3] = [&|bytes| bytes[30] ^= 1, &Vec::clear, &|bytes| bytes.clone_from(&foreign)];
    for change in changes {
        let mut disk = committed(1).into_disk();
        disk.damage(END_FILE, change);
        let error = open(disk).map(|_| ()).unwrap_err().to_string();
        assert!(error.starts_with("end-of-journal, offset 0"), "{error}");
    }
}

#[test]
fn r15_a_released_journal_gets_its_end_file_with_its_first_commit() {
    let (mut journal, records, _) = open(released(6)).unwrap();
    journal.seal().unwrap();
    assert_eq!((records, is_end_recorded(&journal.disk)), (groups(1..7), false));
    journal.commit(&group(7)).unwrap();
    assert!(is_end_recorded(&journal.disk));
    assert_eq!(missing(without(&journal.disk, [segment::name(2)])), segment::name(2));
    journal.commit(&group(8)).unwrap();
    assert_eq!(missing(without(&journal.disk, [END_FILE.to_owned()])), END_FILE, "segment 3 requires the file");
}

#[test]
fn r15_a_released_journal_accepts_commits_on_a_disk_too_full_for_its_end_file() {
    for free_bytes in [0, 1] {
        let (mut journal, _, _) = open(released(1)).unwrap();
        journal.disk.set_capacity(Some(journal.disk.used() + free_bytes));
        journal.commit(&group(2)).unwrap();
        assert!(!is_end_recorded(&journal.disk));
        journal.disk.set_capacity(None);
        journal.commit(&group(3)).unwrap();
        assert!(is_end_recorded(&journal.disk));
        assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap(), (groups(1..4), None));
    }
}

/// A release that ignores the end file leaves it at an older segment.
#[test]
fn r15_an_end_file_that_lags_is_accepted_but_proves_nothing_until_the_next_commit() {
    let early = committed(1).disk.read_at(END_FILE, 0, u64::MAX).unwrap();
    let mut disk = committed(6).into_disk();
    disk.damage(END_FILE, |bytes| *bytes = early);
    let (mut journal, records, _) = open(disk).unwrap();
    assert_eq!((records, is_end_recorded(&journal.disk)), (groups(1..7), false));
    journal.commit(&group(7)).unwrap();
    assert!(is_end_recorded(&journal.disk));
}

#[test]
fn r15_no_failure_raises_a_false_alarm_or_leaves_a_later_commit_unprotected() {
    let work = |journal: &mut Journal<MemoryDisk>| {
        (4..7).try_for_each(|commit| journal.commit(&group(commit)))?;
        journal.seal()?;
        journal.compact(&groups(1..7))
    };
    let restart = |disk: MemoryDisk| {
        let (mut journal, records, _) = open(disk).unwrap();
        assert!(records.starts_with(&groups(1..4)));
        journal.commit(&group(9)).unwrap();
        journal.disk.crash(|_| false);
        assert!(is_end_recorded(&journal.disk));
        assert!(Journal::read(without(&journal.disk, [journal.file.clone()]), |_, _| {}).is_err());
    };
    for before in [released(3), committed(3).into_disk()] {
        fail_each(&open(before).unwrap().0, work, |_, disk| {
            for survivors in 0..16_u32 {
                let (mut crashed, mut asked) = (disk.clone(), 0);
                crashed.crash(|_| {
                    asked += 1;
                    survivors >> (asked % 4) & 1 == 1
                });
                restart(crashed);
            }
            // A killed process leaves its unsynced writes readable.
            restart(disk);
        });
    }
}

#[test]
fn the_remains_of_a_journal_are_all_valid_frames_of_its_segments() {
    let mut disk = without(&committed(16).into_disk(), [1, 4].map(segment::name));
    disk.damage(&segment::name(2), |bytes| bytes.truncate(6 * SECTOR));
    let mut records = Records::new();
    let owner = Journal::read_remains(disk, |_, record| records.push(record.to_vec())).unwrap();
    assert_eq!((owner, records), (identity(2), [groups(5..7), groups(9..13)].concat()));
    assert!(matches!(Journal::read_remains(MemoryDisk::default(), |_, _| {}), Err(OpenError::Empty)));
}
