//! Tests of the quota and the sizes of buckets.

use super::run;
use super::version_2::{Fixture, delete, transaction};
use crate::kv::*;
use pbft_protocol::service::{Quota, Service};

#[test]
fn the_quota_refuses_growth_only_and_a_deletion_frees_it_at_once() {
    let mut fixture = Fixture::new();
    fixture.store.set_quota(1130);
    fixture.put("a", &"x".repeat(1000));
    let full = Err(StoreError::NoSpace { quota: 1130 });
    assert_eq!([fixture.run(Put::new("b", "")), fixture.run(Command::Grant { id: 0, ttl: 9, sent: 0 })], [full.clone(), full]);
    let too_large = KvError::TooLarge {
        limit: "the store is full; delete keys, or have the operators run `pbft change quota`. The store's size in bytes"
            .to_owned(),
        maximum: 1130,
    };
    assert_eq!(run(&mut fixture.store, &Operation::put("b", "")), KvResult::Error(too_large));
    // Even above a lowered quota.
    fixture.store.set_quota(1024);
    assert_eq!(fixture.put("a", &"y".repeat(1000)), 3);
    fixture.run(transaction(vec![Action::Put(Put::new("b", "")), delete(KeyRange::key("a"))])).unwrap();
    assert_eq!((fixture.put("c", ""), fixture.store.usage().unwrap().bytes), (5, 260));
}

#[test]
fn new_keys_change_few_buckets_and_growing_values_spread_out() {
    let mut fixture = Fixture::of_version(2);
    let sizes = |fixture: &Fixture| (1..=8).map(|index| fixture.store.snapshot().chunk(index).len()).collect::<Vec<_>>();
    (0..60).for_each(|key| _ = fixture.put(&format!("{key:02}"), ""));
    assert_eq!(sizes(&fixture), [60 * 58, 0, 0, 0, 0, 0, 0, 0]);
    (0..60).for_each(|key| _ = fixture.put(&format!("{key:02}"), &"x".repeat(10_000)));
    assert!(sizes(&fixture).into_iter().all(|size| size < 2 * 60 * 10_058 / 8 + 10_058), "{:?}", sizes(&fixture));
    assert_eq!((fixture.at(0).len(), fixture.restored().at(0) == fixture.at(0)), (60, true));
}
