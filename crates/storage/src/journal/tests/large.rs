//! Large frames on a real disk: in reserved segments, and chained by their checksums.

use crate::journal::{frame, segment};
use crate::{Disk, FileDisk, Identity, Journal};
use pbft_crypto::{Digest, SecretKey};

const RECORD_BYTES: usize = 200_000;
const RECORDS: u8 = 40;

fn identity() -> Identity {
    Identity { cluster: Digest::ZERO, owner: SecretKey::from_seed(&[1; 32]).public() }
}

/// Whether this file system reserves space without writing it.
fn can_reserve(disk: &mut FileDisk) -> bool {
    let before = disk.work().written_bytes;
    disk.create("probe").and_then(|()| disk.reserve("probe", 0, 1)).unwrap();
    disk.work().written_bytes == before
}

/// A journal whose second half is chained by checksums, and the bytes written for that half.
fn written(folder: &tempfile::TempDir) -> (Journal<FileDisk>, u64) {
    let mut journal = Journal::create(FileDisk::open_unlocked(folder.path()).unwrap(), &identity(), &[2; 32], 1 << 20).unwrap();
    (0..RECORDS / 2).for_each(|number| journal.commit(&[vec![number; RECORD_BYTES]]).unwrap());
    journal.chain_large_frames_by_checksum();
    let before = journal.disk.work().written_bytes;
    (RECORDS / 2..RECORDS).for_each(|number| journal.commit(&[vec![number; RECORD_BYTES]]).unwrap());
    let bytes = journal.disk.work().written_bytes - before;
    (journal, bytes)
}

/// The numbers of the records and whether the tail is torn, or `None` if the journal is refused.
fn reopened(journal: Journal<FileDisk>) -> Option<(Vec<u8>, bool)> {
    let mut numbers = Vec::new();
    let (_, torn) = Journal::open(journal.into_disk(), &identity(), |_, record| numbers.push(record[0])).ok()?;
    Some((numbers, torn.is_some()))
}

#[test]
fn large_records_are_written_once_and_read_back() {
    let folder = tempfile::tempdir().unwrap();
    let (mut journal, bytes) = written(&folder);
    assert_eq!(bytes / (u64::from(RECORDS / 2) * RECORD_BYTES as u64), if can_reserve(&mut journal.disk) { 1 } else { 2 });
    assert_eq!(reopened(journal), Some(((0..RECORDS).collect(), false)));
}

#[test]
fn r15_a_torn_large_frame_is_told_from_a_corrupt_one() {
    for (byte, expected) in [(0, Some(((0..RECORDS - 1).collect(), true))), (1, None)] {
        let folder = tempfile::tempdir().unwrap();
        let (mut journal, _) = written(&folder);
        journal.disk.write_at(&journal.file, journal.end - 4 * frame::SECTOR as u64, &[byte; frame::SECTOR]).unwrap();
        assert_eq!(reopened(journal), expected);
    }
}

#[test]
fn r15_a_large_frame_in_the_place_of_another_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (mut journal, _) = written(&folder);
    let (other, _) = frame::encode(&journal.key, &journal.segment.chain, &[vec![99; RECORD_BYTES]]).unwrap();
    journal.disk.write_at(&journal.file, segment::HEADER as u64, &other).unwrap();
    assert_eq!(reopened(journal), None);
}

/// Votes wait while a compaction starts its segment.
#[test]
fn a_new_segment_gets_its_zeros_piece_by_piece() {
    let folder = tempfile::tempdir().unwrap();
    let mut journal = Journal::create(FileDisk::open_unlocked(folder.path()).unwrap(), &identity(), &[2; 32], 16 << 20).unwrap();
    let expected = if can_reserve(&mut journal.disk) { 1 } else { 17 };
    let before = journal.disk.work().written_bytes;
    journal.begin_compaction(&[[1]]).unwrap();
    (2..5).for_each(|number| journal.commit(&[[number]]).unwrap());
    assert_eq!((journal.disk.work().written_bytes - before) >> 20, expected);
    assert_eq!(reopened(journal), Some((vec![1, 2, 3, 4], false)));
}

#[test]
fn a_commit_does_not_repeat_the_zeros_that_open_wrote() {
    let folder = tempfile::tempdir().unwrap();
    let created = Journal::create(FileDisk::open_unlocked(folder.path()).unwrap(), &identity(), &[2; 32], 4 << 20).unwrap();
    let (mut journal, _) = Journal::open(created.into_disk(), &identity(), |_, _| ()).unwrap();
    let before = journal.disk.work().written_bytes;
    journal.commit(&[[1]]).unwrap();
    assert_eq!((journal.disk.work().written_bytes - before) >> 20, 0);
}
