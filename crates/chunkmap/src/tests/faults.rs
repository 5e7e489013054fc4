//! A failed read never becomes a result.

use super::fixture::{Metered, Model, contents, fields, handles, injected, key, random_steps, scan};
use crate::{ChunkMap, Sizes};
use std::sync::Arc;

fn filled() -> (Metered, ChunkMap, Model) {
    let ((store, mut map), mut model) = (Metered::with_map(Sizes::TINY), Model::new());
    for step in random_steps(1, 200, 1_500) {
        step.run(&mut map).unwrap();
        step.apply(&mut model);
    }
    (store, map, model)
}

#[test]
fn a_lookup_fails_if_any_of_its_reads_does_and_succeeds_afterwards() {
    let (store, map, model) = filled();
    for key in (0..200).map(key) {
        for passing in 0.. {
            store.fail_after(passing);
            let result = map.get(&key).and_then(|entry| entry.as_ref().map(fields).transpose());
            assert_eq!(result, if store.has_failed() { Err(injected()) } else { Ok(model.get(&key).cloned()) });
            if result.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn a_scan_yields_a_correct_prefix_and_ends_with_the_error() {
    let (store, map, model) = filled();
    for passing in 0.. {
        store.fail_after(passing);
        let mut items: Vec<_> = map.scan(b"", None).unwrap().collect();
        if !store.has_failed() {
            assert!(passing > 20);
            break;
        }
        assert_eq!(items.pop().unwrap().unwrap_err(), injected());
        let keys: Vec<Vec<u8>> =
            items.into_iter().filter_map(|item| item.unwrap().entry).map(|entry| entry.key().to_vec()).collect();
        assert!(keys.iter().eq(model.keys().take(keys.len())));
    }
}

#[test]
fn after_a_failed_write_the_map_answers_nothing_and_its_earlier_state_still_works() {
    let (store, mut map, _) = filled();
    let (saved, steps) = (handles(&map), random_steps(2, 200, 120));
    let open = || ChunkMap::open(Sizes::TINY, Arc::new(store.clone()), &saved).unwrap();
    steps.iter().for_each(|step| step.run(&mut map).unwrap());
    let expected = contents(&map);
    for passing in 0.. {
        let mut map = open();
        store.fail_after(passing);
        let result = steps.iter().try_for_each(|step| step.run(&mut map));
        if !store.has_failed() {
            store.fail_after(u64::MAX / 2);
            assert!(passing > 100 && result.is_ok() && contents(&map) == expected);
            break;
        }
        let later = [map.get(b"1").err(), scan(&map, b"", None).err(), map.key_count().err(), map.freeze().err()];
        let writes = [result.err(), map.put(b"a", b"", b"").err(), map.remove(b"1").err(), map.maintain().err()];
        assert!(later.into_iter().chain(writes).all(|error| error == Some(injected())), "read {passing}");
    }
}

#[test]
fn opening_fails_if_any_of_its_reads_does() {
    let (store, mut map, _) = filled();
    // A large value seals a segment of the tail.
    map.put(b"large", b"", &[0; 512]).unwrap();
    let saved = handles(&map);
    for passing in 0.. {
        store.fail_after(passing);
        let result = ChunkMap::open(Sizes::TINY, Arc::new(store.clone()), &saved);
        assert_eq!(result.err(), store.has_failed().then(injected));
        if !store.has_failed() {
            assert!(passing > 0);
            break;
        }
    }
}
