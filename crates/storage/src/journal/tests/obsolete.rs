//! Segments before the base go one at a time, so that no vote waits for all of them.

use super::*;

/// Segments 1 to 6 have just become obsolete.
fn just_compacted() -> Journal<MemoryDisk> {
    let mut journal = committed(24);
    journal.begin_compaction(&group(24)).unwrap();
    journal.finish_compaction().unwrap();
    journal
}

fn oldest(journal: &mut Journal<MemoryDisk>) -> u64 {
    journal.disk.list().unwrap().iter().find_map(|file| segment::number(file)).unwrap()
}

#[test]
fn no_commit_waits_for_more_than_one_removal_and_no_crash_brings_old_records_back() {
    let mut journal = just_compacted();
    for (commit, expected) in (25..).zip([2, 3, 4, 5, 6, 7, 7, 7]) {
        journal.commit(&group(commit)).unwrap();
        assert_eq!(oldest(&mut journal), expected, "commit {commit}");
        for survives in [false, true] {
            assert_eq!(after_crash(journal.disk.clone(), |_| survives).unwrap().0, groups(24..commit + 1));
        }
    }
}

#[test]
fn an_idle_journal_removes_them_too() {
    let mut journal = just_compacted();
    for expected in [3, 4, 5, 6, 7, 7] {
        journal.seal().unwrap();
        assert_eq!(oldest(&mut journal), expected);
    }
}

#[test]
fn a_trickle_of_small_commits_removes_them_too() {
    let mut journal = Journal::create(MemoryDisk::default(), &identity(2), &SECRET, 1 << 20).unwrap();
    (0..3).for_each(|_| journal.begin_compaction(&group(1)).unwrap());
    journal.finish_compaction().unwrap();
    (0..256).for_each(|_| journal.commit(&[[1]]).unwrap());
    assert_eq!(oldest(&mut journal), 3);
}

#[test]
fn none_outlives_the_next_base() {
    let mut journal = just_compacted();
    journal.begin_compaction(&group(24)).unwrap();
    journal.finish_compaction().unwrap();
    assert_eq!(oldest(&mut journal), 8);
}

#[test]
fn r15_they_make_way_before_the_disk_counts_as_full() {
    let mut journal = just_compacted();
    journal.disk.set_capacity(Some(journal.disk.used()));
    journal.commit(&groups(25..35)).unwrap();
    assert_eq!(oldest(&mut journal), 5, "two for this commit, one for the segment after it");
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap().0, groups(24..35));
}
