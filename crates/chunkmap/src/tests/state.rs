//! The chunks are the whole state, and depend only on the writes.

use super::fixture::{Model, assert_holds, contents, handles, key, random_steps, scan, steps_with_empty_values, tiny};
use crate::{Chunk, ChunkMap, ChunkStore, Error, MemoryChunks, Sizes};
use bytes::Bytes;
use pbft_crypto::seeded::Rng;
use std::sync::Arc;

fn open(chunks: &[Chunk]) -> Result<ChunkMap, Error> {
    ChunkMap::open(Sizes::TINY, Arc::new(MemoryChunks), chunks)
}

#[test]
fn a_map_that_is_reopened_before_every_write_has_the_chunks_of_one_that_never_is() {
    for (seed, keys) in [(1, 30), (2, 600)] {
        let (mut steady, mut reopened) = (tiny(), tiny());
        for (index, step) in random_steps(seed, keys, 1_500).iter().enumerate() {
            reopened = open(&handles(&reopened)).unwrap();
            [&mut steady, &mut reopened].into_iter().for_each(|map| step.run(map).unwrap());
            assert!(index % 10 != 9 || contents(&steady) == contents(&reopened), "seed {seed}, step {index}");
        }
    }
}

/// Replicas answer different reads and restart at different moments, so they remember different lookups.
#[test]
fn remembered_lookups_change_no_chunk() {
    for sizes in [Sizes::TINY.separating(), Sizes::TINY.for_values_in_metadata().separating()] {
        let mut reading = ChunkMap::new(sizes, Arc::new(MemoryChunks));
        let mut reopened = ChunkMap::new(sizes, Arc::new(MemoryChunks));
        for steps in steps_with_empty_values(6, 200, 3_000).chunks(20) {
            for number in 0..200 {
                reading.get(&key(number)).unwrap();
            }
            reopened = ChunkMap::open(sizes, Arc::new(MemoryChunks), &handles(&reopened)).unwrap();
            for step in steps {
                step.run(&mut reading).unwrap();
                step.run(&mut reopened).unwrap();
            }
            assert!(contents(&reading) == contents(&reopened));
        }
    }
}

#[test]
fn every_chunk_that_changes_is_reported() {
    let (mut map, mut copy) = (tiny(), Vec::new());
    for (index, step) in random_steps(3, 600, 2_500).iter().enumerate() {
        step.run(&mut map).unwrap();
        let current = contents(&map);
        copy.resize(current.len(), Bytes::new());
        map.changed_chunks().into_iter().for_each(|changed| copy[changed as usize] = current[changed as usize].clone());
        assert!(copy == current, "step {index}");
    }
    assert_eq!(copy.len(), 257, "the log should have needed a second page");
}

#[test]
fn a_small_write_changes_only_the_header_and_a_catalogue() {
    let mut map = tiny();
    map.put(b"a", b"", b"1").unwrap();
    map.changed_chunks();
    map.put(b"a", b"", b"2").unwrap();
    assert_eq!(map.changed_chunks(), [0, 1]);
}

#[test]
fn a_frozen_map_is_unaffected_by_later_writes() {
    let (mut map, mut model, mut frozen) = (tiny(), Model::new(), Vec::new());
    for steps in random_steps(4, 300, 4_000).chunks(333) {
        for step in steps {
            step.run(&mut map).unwrap();
            step.apply(&mut model);
        }
        frozen.push((map.freeze().unwrap(), model.clone()));
    }
    for (state, model) in frozen {
        assert_holds(&open(&state.chunks().collect::<Vec<_>>()).unwrap(), &model);
    }
}

#[test]
fn a_small_map_has_exactly_these_bytes() {
    let mut map = tiny();
    map.put(b"key", b"m", b"value").unwrap();
    let header: [&[u8]; 6] = [
        &[1, 0, 0, 0, 0, 0, 0, 0], // keys
        &[0; 8],                   // the cleaner's position
        &[1, 0, 0, 0, 1, 0, 0, 0], // the tail is slot 1
        &[18, 0, 0, 0],            // the size of the head
        &[3, 0, 0, 0, 5, 0, 0, 0, 1],
        b"keymvalue",
    ];
    let mut expected = vec![Bytes::new(); 129];
    (expected[0], expected[1]) = (header.concat().into(), Bytes::from_static(&[1, 18, 0, 0, 0, 18, 0, 0, 0]));
    assert_eq!(contents(&map), expected);
}

#[test]
fn a_wrong_number_of_chunks_is_refused() {
    let mut map = tiny();
    map.put(b"a", b"", b"").unwrap();
    for count in [0, 2, 128] {
        assert_eq!(open(&handles(&map)[..count]).unwrap_err(), Error::Malformed("the number of chunks is impossible"));
    }
}

/// The store's checksums normally stop such bytes, so only the absence of a panic or an endless loop matters.
#[test]
fn altered_chunks_cause_errors_but_no_panic() {
    let (mut map, steps, mut rng) = (tiny(), random_steps(5, 150, 500), Rng::new(5));
    steps.iter().for_each(|step| step.run(&mut map).unwrap());
    let original = contents(&map);
    let used: Vec<usize> = (0..original.len()).filter(|index| !original[*index].is_empty()).collect();
    let run_altered = |_: &u32| {
        let (mut chunks, index) = (original.clone(), *rng.choose(&used).unwrap());
        let mut bytes = chunks[index].to_vec();
        let place = rng.index(bytes.len());
        bytes[place] ^= 1 << rng.below(8);
        chunks[index] = bytes.into();
        let opened = open(&chunks.into_iter().map(|bytes| MemoryChunks.store(bytes)).collect::<Vec<_>>());
        let used =
            opened.and_then(|mut map| scan(&map, b"", None).and(steps[..100].iter().try_for_each(|step| step.run(&mut map))));
        matches!(used, Err(Error::Malformed(_)))
    };
    assert!((0..400).filter(run_altered).count() > 20);
}
