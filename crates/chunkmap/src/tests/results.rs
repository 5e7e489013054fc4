//! A map gives the results of a `BTreeMap`.

use super::fixture::{
    Model, Step, assert_holds, contents, fields, handles, key, random_steps, scan, steps_with_empty_values, tiny,
};
use crate::{ChunkMap, Error, MAX_KEY_BYTES, MAX_METADATA_BYTES, MAX_VALUE_BYTES, MemoryChunks, Sizes};
use pbft_crypto::seeded::Rng;
use std::sync::Arc;

#[test]
fn random_writes_give_the_lookups_and_scans_of_the_model() {
    for (seed, keys) in [(1, 3), (2, 40), (3, 400), (4, 3_000)] {
        let (mut map, mut model, mut rng) = (tiny(), Model::new(), Rng::for_stream(seed, 1));
        for (index, step) in random_steps(seed, keys, 6_000).iter().enumerate() {
            step.run(&mut map).unwrap();
            step.apply(&mut model);
            let [start, end] = [(); 2].map(|()| key(rng.below(keys)));
            assert_eq!(map.get(&start).unwrap().map(|entry| fields(&entry).unwrap()).as_ref(), model.get(&start));
            if index % 100 == 0 {
                let expected: Vec<_> = model.clone().into_iter().filter(|(key, _)| start <= *key && *key < end).collect();
                assert_eq!(scan(&map, &start, Some(&end)).unwrap(), expected, "seed {seed}, step {index}");
            }
        }
        assert_holds(&map, &model);
    }
}

#[test]
fn a_map_that_drops_the_records_of_empty_values_gives_the_results_of_the_model() {
    let sizes = Sizes::TINY.for_values_in_metadata().separating();
    let (mut map, mut model) = (ChunkMap::new(sizes, Arc::new(MemoryChunks)), Model::new());
    for (index, step) in steps_with_empty_values(5, 400, 6_000).iter().enumerate() {
        step.run(&mut map).unwrap();
        step.apply(&mut model);
        if index % 100 == 99 {
            assert_holds(&map, &model);
            assert_eq!(map.check_invariants(), Ok(()));
            map = ChunkMap::open(sizes, Arc::new(MemoryChunks), &handles(&map)).unwrap();
        }
    }
}

#[test]
fn long_keys_whose_lookups_are_remembered_in_one_place_are_told_apart() {
    let keys = [257, 258, 300].map(|length| vec![7; length]);
    let (mut map, mut model, mut rng) = (tiny(), Model::new(), Rng::new(6));
    for index in 0..600_u16 {
        let written = rng.choose(&keys).unwrap().clone();
        let step = if rng.percent(30) { Step::Remove(written) } else { Step::Put(written, index.to_le_bytes().to_vec(), vec![7]) };
        step.run(&mut map).unwrap();
        step.apply(&mut model);
        for _ in 0..2 {
            let read = rng.choose(&keys).unwrap();
            assert_eq!(map.get(read).unwrap().map(|entry| fields(&entry).unwrap()).as_ref(), model.get(read), "step {index}");
        }
    }
}

#[test]
fn the_largest_fields_are_stored_and_longer_ones_are_refused_without_effect() {
    let (mut map, mut model) = (ChunkMap::new(Sizes::STANDARD, Arc::new(MemoryChunks)), Model::new());
    let largest = Step::Put(vec![1; MAX_KEY_BYTES], vec![2; MAX_METADATA_BYTES], vec![3; MAX_VALUE_BYTES]);
    largest.run(&mut map).unwrap();
    largest.apply(&mut model);
    let before = contents(&map);

    let too_large = |field, maximum| Err(Error::TooLarge { field, maximum });
    assert_eq!(map.put(&vec![0; MAX_KEY_BYTES + 1], b"", b""), too_large("key", MAX_KEY_BYTES));
    assert_eq!(map.put(b"a", &[0; MAX_METADATA_BYTES + 1], b""), too_large("metadata", MAX_METADATA_BYTES));
    assert_eq!(map.put(b"a", b"", &vec![0; MAX_VALUE_BYTES + 1]), too_large("value", MAX_VALUE_BYTES));
    assert!(contents(&map) == before);
    assert_holds(&map, &model);
    assert_eq!(map.get(&vec![1; MAX_KEY_BYTES]).unwrap().unwrap().value_len(), MAX_VALUE_BYTES);
}

#[test]
fn removing_an_absent_key_changes_no_chunk() {
    let mut map = tiny();
    map.put(b"a", b"", b"").unwrap();
    map.remove(b"a").unwrap();
    map.changed_chunks();
    map.remove(b"a").unwrap();
    assert_eq!((map.changed_chunks(), map.key_count()), (vec![], Ok(0)));
}

#[test]
fn a_scan_reports_a_mark_only_for_a_removed_key_that_a_table_holds() {
    let mut map = tiny();
    [b"a", b"b", b"c"].into_iter().for_each(|key| map.put(key, b"", b"").unwrap());
    // This fills the tail, so the keys move into a table.
    map.put(b"c", b"", &[0; 8192]).unwrap();
    map.put(b"d", b"", b"").unwrap();
    [b"b", b"d"].into_iter().for_each(|key| map.remove(key).unwrap());
    let items: Vec<_> = map.scan(b"", None).unwrap().map(|item| item.unwrap().entry.map(|entry| entry.key()[0])).collect();
    assert_eq!(items, [Some(b'a'), None, Some(b'c')]);
}
