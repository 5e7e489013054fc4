//! Tests that fetched chunks survive restarts, truncation and corruption.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used, reason = "tests")]

use super::*;
use crate::{MemoryDisk, Unsynced};

fn digest(number: u64) -> Digest {
    Digest::of("chunk", &[&number.to_le_bytes()])
}

fn chunk(number: u64) -> Vec<u8> {
    vec![number as u8; 100 * number as usize]
}

fn opened(disk: MemoryDisk, sequence: u64) -> FetchedChunks<MemoryDisk> {
    let mut fetched = FetchedChunks::new(disk);
    fetched.open(sequence).unwrap();
    fetched
}

fn with_chunks(numbers: std::ops::Range<u64>) -> FetchedChunks<MemoryDisk> {
    let mut fetched = opened(MemoryDisk::default(), 7);
    numbers.for_each(|number| fetched.put(digest(number), &chunk(number)).unwrap());
    fetched
}

#[test]
fn r14_chunks_are_reused_for_a_newer_target_after_a_restart() {
    let fetched = with_chunks(0..5);
    let mut again = opened(fetched.disk, 9);
    assert_eq!(again.disk.list().unwrap(), [file_name(9)]);
    assert_eq!(again.digests().count(), 5);
    for number in 0..5 {
        assert_eq!(again.get(&digest(number)).unwrap(), Some(chunk(number)), "{number}");
    }
    assert_eq!(again.get(&digest(5)).unwrap(), None);
    again.put(digest(5), &chunk(5)).unwrap();
    assert_eq!(opened(again.disk, 9).get(&digest(5)).unwrap(), Some(chunk(5)));
}

#[test]
fn r14_truncation_keeps_the_chunks_before_the_cut() {
    let whole = with_chunks(1..5);
    for length in 0..whole.end {
        let mut disk = whole.disk.clone();
        disk.damage(&file_name(7), |bytes| bytes.truncate(length as usize));
        let mut cut = opened(disk, 7);
        let intact = (1..5).filter(|number| whole.index[&digest(*number)].0 + 100 * number <= length).count();
        assert_eq!(cut.digests().count(), intact, "{length}");
        cut.put(digest(9), &chunk(9)).unwrap();
        let mut again = opened(cut.disk, 7);
        assert_eq!((again.digests().count(), again.get(&digest(9)).unwrap()), (intact + 1, Some(chunk(9))), "{length}");
    }
}

#[test]
fn r14_a_flipped_bit_keeps_earlier_chunks_and_adds_no_unknown_ones() {
    let whole = with_chunks(1..5);
    for bit in 0..whole.end * 8 {
        let mut disk = whole.disk.clone();
        disk.damage(&file_name(7), |bytes| bytes[(bit / 8) as usize] ^= 1 << (bit % 8));
        let mut damaged = opened(disk, 7);
        let intact = (1..5).filter(|number| damaged.get(&digest(*number)).unwrap() == Some(chunk(*number)));
        let before = (1..5).filter(|number| whole.index[&digest(*number)].0 + 100 * number <= bit / 8);
        assert!(intact.count() >= before.count(), "{bit}");
        assert!(damaged.digests().all(|known| whole.index.contains_key(known)), "{bit}");
    }
}

#[test]
fn r14_synced_chunks_survive_a_crash() {
    let mut fetched = opened(MemoryDisk::default(), 7);
    let large = vec![1; (MAX_UNSYNCED_BYTES / 2) as usize];
    for number in 0..3 {
        fetched.put(digest(number), &large).unwrap();
    }
    fetched.disk.crash(|unsynced: Unsynced<'_>| matches!(unsynced, Unsynced::Write { .. }));
    let mut again = opened(fetched.disk, 7);
    assert_eq!(again.get(&digest(0)).unwrap().as_ref(), Some(&large));
    assert_eq!(again.get(&digest(1)).unwrap().as_ref(), Some(&large));
}

#[test]
fn r14_forget_removes_transfers_up_to_the_sequence_number() {
    let mut fetched = with_chunks(0..5);
    fetched.forget(6).unwrap();
    assert_eq!(fetched.disk.list().unwrap(), [file_name(7)]);
    fetched.forget(7).unwrap();
    assert_eq!(fetched.disk.list().unwrap(), Vec::<String>::new());
    fetched.open(8).unwrap();
    assert_eq!((fetched.digests().count(), fetched.get(&digest(1)).unwrap()), (0, None));
}

#[test]
fn r14_a_transfer_that_keeps_changing_its_target_keeps_only_the_chunks_of_the_last() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = crate::FileDisk::open(folder.path()).unwrap();
    let identity = crate::Identity { cluster: Digest::ZERO, owner: pbft_crypto::PublicKey::from_bytes([1; 32]) };
    let mut snapshots = crate::Snapshots::open(disk.share(), &identity).unwrap();
    let files = snapshots.chunk_files().unwrap().clone();
    let mut fetched = FetchedChunks::with_files(disk.share(), files.clone());
    fetched.open(8).unwrap();
    let chunks =
        |round: u8| [1000, MIN_FILE_BYTES].map(|size| vec![round; size]).map(|chunk| (pbft_chunkmap::chunk_digest(&chunk), chunk));
    for round in 1..=20 {
        let state = BTreeMap::from_iter([chunks(round - 1), chunks(round)].concat());
        fetched.retain(state.into_keys().collect()).unwrap();
        chunks(round).iter().for_each(|(digest, chunk)| fetched.put(*digest, chunk).unwrap());
        snapshots.remove_unused_chunks(0).unwrap();
    }
    assert_eq!((files.counts().files, disk.size(&file_name(8)).unwrap()), (2, 3 * 1044));
    for (digest, chunk) in [chunks(19), chunks(20)].concat() {
        assert_eq!(fetched.get(&digest).unwrap(), Some(chunk));
    }
}
