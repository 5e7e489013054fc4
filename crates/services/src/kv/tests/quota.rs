//! Tests of the quota.

use super::run;
use super::version_2::{Fixture, delete, transaction};
use crate::kv::*;
use pbft_protocol::service::Service;

#[test]
fn the_quota_refuses_growth_only_and_a_deletion_frees_it_at_once() {
    let mut fixture = Fixture::new();
    fixture.store.set_quota(1130);
    fixture.put("a", &"x".repeat(1000));
    let full = Err(StoreError::NoSpace { quota: 1130 });
    assert_eq!([fixture.run(Put::new("b", "")), fixture.run(Command::Grant { id: 0, ttl: 9, sent: 0 })], [full.clone(), full]);
    let too_large = KvError::TooLarge { limit: "the store is full: its size in bytes".to_owned(), maximum: 1130 };
    assert_eq!(run(&mut fixture.store, &Operation::put("b", "")), KvResult::Error(too_large));
    // Even above a lowered quota.
    fixture.store.set_quota(1024);
    assert_eq!(fixture.put("a", &"y".repeat(1000)), 3);
    fixture.run(transaction(vec![Action::Put(Put::new("b", "")), delete(KeyRange::key("a"))])).unwrap();
    assert_eq!((fixture.put("c", ""), fixture.store.usage().unwrap().bytes), (5, 260));
}
