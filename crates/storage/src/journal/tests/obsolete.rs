//! Tests that obsolete segments are removed one at a time, so that no vote waits for all the removals.

use super::*;

/// A journal whose segments 1 to 6 have just become obsolete.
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
fn an_idle_journal_removes_obsolete_segments() {
    let mut journal = just_compacted();
    for expected in [3, 4, 5, 6, 7, 7] {
        journal.seal().unwrap();
        assert_eq!(oldest(&mut journal), expected);
    }
}

#[test]
fn small_commits_remove_obsolete_segments() {
    let mut journal = Journal::create(MemoryDisk::default(), &identity(2), &SECRET, 1 << 20).unwrap();
    (0..3).for_each(|_| journal.begin_compaction(&group(1)).unwrap());
    journal.finish_compaction().unwrap();
    (0..256).for_each(|_| journal.commit(&[[1]]).unwrap());
    assert_eq!(oldest(&mut journal), 3);
}

#[test]
fn the_next_compaction_removes_all_remaining_obsolete_segments() {
    let mut journal = just_compacted();
    journal.begin_compaction(&group(24)).unwrap();
    journal.finish_compaction().unwrap();
    assert_eq!(oldest(&mut journal), 8);
}

#[test]
fn r15_obsolete_segments_are_removed_before_a_full_disk_is_reported() {
    let mut journal = just_compacted();
    journal.disk.set_capacity(Some(journal.disk.used()));
    journal.commit(&groups(25..35)).unwrap();
    assert_eq!(oldest(&mut journal), 5, "two for this commit, one for the segment after it");
    assert_eq!(after_crash(journal.into_disk(), |_| false).unwrap().0, groups(24..35));
}
