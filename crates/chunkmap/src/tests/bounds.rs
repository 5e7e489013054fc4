//! The bounds on garbage, on the work of one write, and on the bytes that lookups and restarts read.

use super::fixture::{Metered, contents, handles, key, scan, tiny};
use crate::{ChunkMap, MemoryChunks, Sizes};
use bytes::Bytes;
use pbft_crypto::seeded::Rng;
use std::sync::Arc;

const VALUE: [u8; 40] = [7; 40];

/// The bytes of the log's and of the index's chunks, without the catalogues.
fn stored(map: &ChunkMap) -> (usize, usize) {
    let chunks = contents(map);
    let sum =
        |first| chunks.iter().skip(first).step_by(2).enumerate().filter(|(slot, _)| slot % 64 != 0).map(|(_, c)| c.len()).sum();
    (sum(1), sum(2))
}

fn fixed_key(number: u64) -> Vec<u8> {
    format!("{number:08}").into_bytes()
}

fn settle(map: &mut ChunkMap) {
    for _ in 0..10_000 {
        if !map.needs_maintenance() {
            return;
        }
        map.maintain().unwrap();
    }
    panic!("the maintenance does not end");
}

#[test]
fn writes_alone_bound_the_garbage_and_each_does_little_work() {
    let ((store, mut map), mut rng, keys) = (Metered::with_map(Sizes::TINY), Rng::new(1), 2_000);
    let (live, pointers) = (keys * (9 + 8 + VALUE.len()), keys * (13 + 8));
    for index in 0..20_000 {
        let before = store.stored_bytes();
        map.put(&fixed_key(rng.index(keys) as u64), b"", &VALUE).unwrap();
        let written = store.stored_bytes() - before;
        assert!(written <= 64 * Sizes::TINY.table_bytes as u64, "write {index} stored {written} bytes");
        if index % 200 == 0 {
            let (log, index) = stored(&map);
            assert!(log <= live * 3 / 2 + Sizes::TINY.slack_bytes as usize + 4 * Sizes::TINY.segment_bytes, "{log}");
            assert!(index <= pointers * 2, "{index}");
        }
    }
}

#[test]
fn maintenance_frees_the_space_of_removed_keys() {
    let (mut map, mut numbers) = (tiny(), Vec::from_iter(0..4_000));
    Rng::new(2).shuffle(&mut numbers);
    numbers.iter().for_each(|number| map.put(&fixed_key(*number), b"", &VALUE).unwrap());
    numbers.iter().filter(|number| *number % 40 != 0).for_each(|number| map.remove(&fixed_key(*number)).unwrap());
    settle(&mut map);
    let (log, index) = stored(&map);
    assert!(log <= 100 * 57 * 3 / 2 + Sizes::TINY.slack_bytes as usize && index <= 100 * 21 * 3, "{log}, {index}");
    let tables = contents(&map).iter().skip(2).step_by(2).filter(|chunk| !chunk.is_empty()).count();
    assert!(tables <= 20, "{tables} tables remain");
}

#[test]
fn a_queue_leaves_no_marks_of_removals_behind() {
    let mut map = tiny();
    for number in 0..10_000 {
        map.put(&fixed_key(number + 100), b"", &VALUE).unwrap();
        map.remove(&fixed_key(number)).unwrap();
    }
    let items = map.scan(b"", None).unwrap().count();
    assert!((100..200).contains(&items), "{items}");
}

#[test]
fn a_removed_range_of_a_large_map_leaves_few_marks_for_scans_to_pass() {
    let mut map = tiny();
    (0..20_000).for_each(|number| map.put(&fixed_key(number), b"", &VALUE).unwrap());
    (5_000..6_500).for_each(|number| map.remove(&fixed_key(number)).unwrap());
    let marks = map.scan(&fixed_key(5_000), Some(fixed_key(6_500))).unwrap().count();
    assert!(marks <= 150, "{marks}");
}

#[test]
fn ascending_keys_are_rarely_rewritten() {
    let (store, mut map) = Metered::with_map(Sizes::TINY);
    (0..10_000).for_each(|number| map.put(&fixed_key(number), b"", &VALUE).unwrap());
    let (log, index) = stored(&map);
    assert!(store.stored_bytes() as usize <= log + index * 2, "{} for {log} and {index}", store.stored_bytes());
}

#[test]
fn a_key_is_not_searched_again_after_other_lookups_and_writes() {
    let (store, mut map) = Metered::with_map(Sizes::TINY);
    (0..2_000).for_each(|number| map.put(&fixed_key(number), b"", &VALUE).unwrap());
    let reads_of_lookups = |map: &ChunkMap| {
        let before = store.reads();
        (0..8).for_each(|number| assert!(map.get(&fixed_key(number)).unwrap().is_some()));
        store.reads() - before
    };
    assert!(reads_of_lookups(&map) >= 16);
    map.put(&fixed_key(8), b"", b"").unwrap();
    assert_eq!(reads_of_lookups(&map), 0);
}

#[test]
fn entries_with_empty_values_leave_only_the_tail_in_the_log() {
    let sizes = Sizes::TINY.for_values_in_metadata();
    let (mut map, mut rng) = (ChunkMap::new(sizes, Arc::new(MemoryChunks)), Rng::new(4));
    (0..5_000).for_each(|_| map.put(&fixed_key(rng.below(2_000)), &VALUE, b"").unwrap());
    let (log, _) = stored(&map);
    assert!(log <= sizes.tail_weight, "{log}");
    let entries = scan(&map, b"", None).unwrap();
    assert_eq!(Ok(entries.len() as u64), map.key_count());
    assert!(entries.iter().all(|(_, (metadata, value))| *metadata == VALUE && value.is_empty()));
}

#[test]
fn a_lookup_reads_a_few_blocks_and_opening_reads_only_the_tail() {
    let ((store, mut map), mut rng) = (Metered::with_map(Sizes::TINY), Rng::new(3));
    (0..10_000).for_each(|_| map.put(&key(rng.below(1 << 20)), b"", &VALUE).unwrap());
    for number in 0..1_000 {
        let before = store.reads();
        map.get(&key(number * 1_000)).unwrap();
        assert!(store.reads() - before <= 8, "key {number} took {} reads", store.reads() - before);
    }
    let (chunks, before) = (handles(&map), store.read_bytes());
    ChunkMap::open(Sizes::TINY, Arc::new(store.clone()), &chunks).unwrap();
    assert!(store.read_bytes() - before <= 4 * Sizes::TINY.tail_weight as u64);
    assert!(contents(&map).iter().map(Bytes::len).sum::<usize>() > 100 * 4 * Sizes::TINY.tail_weight);
}
