//! Tests a map that separates large values and dense marks of removals from its other data.

use crate::{ChunkMap, MemoryChunks, Sizes};
use std::sync::Arc;

fn key(prefix: &str, number: u32) -> Vec<u8> {
    format!("{prefix}/{number:0300}").into_bytes()
}

#[test]
fn upkeep_removes_the_marks_of_emptied_queues_among_other_keys() {
    let marks = [Sizes::STANDARD, Sizes::STANDARD.separating()].map(|sizes| {
        let mut map = ChunkMap::new(sizes, Arc::new(MemoryChunks));
        for (prefix, count) in [("a", 2000), ("z", 2000), ("m", 16_000)] {
            (0..count).for_each(|number| map.put(&key(prefix, number), &[], &[]).unwrap());
        }
        for number in 0..2000 {
            map.remove(&key("a", number)).unwrap();
            map.remove(&key("z", number)).unwrap();
        }
        while map.needs_maintenance() {
            map.maintain().unwrap();
        }
        assert_eq!((map.key_count(), map.check_invariants()), (Ok(16_000), Ok(())));
        map.scan(&[], None).unwrap().filter(|item| item.as_ref().unwrap().entry.is_none()).count()
    });
    assert_eq!(marks, [2607, 0]);
}

#[test]
fn a_large_value_has_a_chunk_of_its_own() {
    let mut map = ChunkMap::new(Sizes::STANDARD.separating(), Arc::new(MemoryChunks));
    for (key, bytes) in [(b"a", 1), (b"b", 1), (b"c", 384 << 10), (b"d", 1)] {
        map.put(key, b"metadata", &vec![7; bytes]).unwrap();
    }
    let own = |key| map.get(key).unwrap().unwrap().own_chunk();
    let (chunk, offset) = own(b"c").unwrap();
    assert!(chunk.read_all().unwrap()[offset..] == [7; 384 << 10]);
    assert!(own(b"b").is_none() && own(b"d").is_none());
}

#[test]
fn small_entries_between_large_values_do_not_keep_a_segment_each() {
    let mut map = ChunkMap::new(Sizes::TINY.separating(), Arc::new(MemoryChunks));
    for number in 0..2000_u16 {
        map.put(&number.to_be_bytes(), &[], &[]).unwrap();
        map.put(b"hot", &[], &[7; 600]).unwrap();
    }
    let chunks = map.freeze().unwrap().chunks().filter(|chunk| !chunk.read_all().unwrap().is_empty()).count();
    assert!(chunks < 500, "{chunks}");
}
