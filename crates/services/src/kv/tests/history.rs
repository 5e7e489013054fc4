//! Compares the history with a copy of every revision, across compactions and restores.

use super::chunks;
use super::version_2::{Fixture, delete, transaction};
use crate::kv::*;
use pbft_message::Blob;
use pbft_protocol::service::{Quota, Service};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;

fn command() -> impl Strategy<Value = Command> {
    let action = || {
        // Large values fill segments and the budget.
        let size = prop_oneof![0..4_usize, Just(400_000)];
        let put =
            ("[ab]{1,2}", size, 0..3_u64).prop_map(|(key, size, lease)| Put { lease: Some(lease), ..Put::new(key, vec![7; size]) });
        prop_oneof![6 => put.prop_map(Action::Put), 1 => "[ab]{0,2}".prop_map(|prefix| delete(KeyRange::prefix(prefix)))]
    };
    prop_oneof![
        16 => action().prop_map(Command::Action),
        8 => vec(action(), 0..4).prop_map(transaction),
        1 => (0..40_u64).prop_map(|revision| Command::Compact { revision }),
        4 => (1..3_u64).prop_map(|id| Command::Grant { id, ttl: 9, sent: 0 }),
        1 => (1..3_u64).prop_map(|id| Command::Revoke { id }),
    ]
}

fn entries(fixture: &mut Fixture, revision: u64) -> BTreeMap<Blob, Entry> {
    // Time repays the work of these large reads.
    fixture.context.time += 100_000;
    let range = fixture.range(Range { revision, ..Range::new(KeyRange::prefix("")) });
    assert_eq!(range.count, range.entries.len() as u64);
    range.entries.into_iter().map(|entry| (entry.key.clone(), entry)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), max_shrink_iters: 100, ..ProptestConfig::default() })]

    #[test]
    fn history_events_and_chunks_agree_with_a_copy_of_every_revision(commands in vec(command(), 1..90), restore_at in 0..60_usize, switch_at in 0..30_usize) {
        let mut fixture = Fixture::of_version(if switch_at % 2 == 0 { 2 } else { 3 });
        fixture.store.set_quota(4 << 20);
        let (mut copy, mut states) = (fixture.restored(), BTreeMap::from([(1, BTreeMap::new())]));
        let mut tracked = chunks(&*fixture.store.snapshot());
        for (number, command) in commands.into_iter().enumerate() {
            if number == switch_at {
                fixture.store.set_version(NEWEST_STORE_VERSION);
                copy.store.set_version(NEWEST_STORE_VERSION);
            }
            if number == restore_at {
                copy = fixture.restored();
            }
            prop_assert_eq!(fixture.run(command.clone()), copy.run(command));
            // A read is charged, so the copy must run it too.
            let state = entries(&mut fixture, 0);
            prop_assert!(state == entries(&mut copy, 0));
            states.insert(fixture.store.revision(), state);
            let snapshot = fixture.store.snapshot();
            tracked.resize(snapshot.chunk_count() as usize, Vec::new());
            fixture.store.changed_chunks().into_iter().for_each(|index| tracked[index as usize] = snapshot.chunk(index));
        }
        prop_assert!(tracked == chunks(&*fixture.store.snapshot()) && tracked == chunks(&*copy.store.snapshot()));
        prop_assert_eq!(fixture.store.usage(), fixture.restored().store.usage());
        let ResponseBody::Status { compacted, usage, .. } = fixture.run(Command::Status).unwrap().body else { panic!() };
        prop_assert!(usage.history_bytes <= (4 << 20) + 100_000);
        for (revision, state) in states.range(compacted..) {
            prop_assert!(entries(&mut fixture, *revision) == *state, "revision {}", revision);
        }
        let first = fixture.revisions(compacted).err().unwrap_or(compacted);
        prop_assert!(first <= compacted + 1);
        let revisions = fixture.revisions(first).unwrap();
        prop_assert!(revisions.iter().map(|revision| revision.revision).eq(first.max(2)..=fixture.store.revision()));
        for Revision { revision, events } in revisions {
            let mut state = states[&(revision - 1)].clone();
            for Event { key, entry, previous, .. } in events {
                let replaced = match entry { Some(entry) => state.insert(key, entry), None => state.remove(&key) };
                prop_assert!(previous == replaced.filter(|_| revision > compacted));
            }
            prop_assert!(state == states[&revision], "events of revision {}", revision);
        }
    }
}

#[test]
fn a_compaction_keeps_its_own_revision_and_that_revisions_deletions() {
    let mut fixture = Fixture::new();
    fixture.put("a", "1");
    fixture.put("b", "1");
    fixture.run(Command::Action(delete(KeyRange::key("a")))).unwrap();
    assert_eq!(fixture.run(Command::Compact { revision: 5 }), Err(StoreError::FutureRevision { current: 4 }));
    assert_eq!(fixture.run(Command::Compact { revision: 4 }), Ok(Response { revision: 4, body: ResponseBody::Done }));
    assert_eq!(fixture.run(Command::Compact { revision: 4 }), Err(StoreError::Compacted { oldest: 4 }));
    let deletion = Event { revision: 4, key: b"a".as_slice().into(), entry: None, previous: None, ends_revision: true };
    assert_eq!([fixture.revisions(3), fixture.revisions(4)], [Err(4), Ok(vec![Revision { revision: 4, events: vec![deletion] }])]);
    assert_eq!(fixture.at(4), ["b=1"]);
}

#[test]
fn r35_old_values_may_use_the_free_part_of_the_quota() {
    let mut fixture = Fixture::new();
    fixture.store.set_quota(16_000_000);
    (0..20).for_each(|_| _ = fixture.put("a", &"x".repeat(1_000_000)));
    assert_eq!((fixture.revisions(6), fixture.restored().revisions(7).unwrap().len()), (Err(7), 15));
}

#[test]
fn in_version_3_the_history_keeps_to_its_budget_while_its_segments_wrap_around() {
    let mut fixture = Fixture::of_version(3);
    fixture.store.set_quota(64 << 20);
    let value = "x".repeat(400_000);
    (0..800).for_each(|_| _ = fixture.put("a", &value));
    let copy = fixture.restored();
    assert_eq!((copy.revisions(791), copy.revisions(792).unwrap().len()), (Err(792), 10));
    assert!(copy.revisions(792) == fixture.revisions(792));
}

#[test]
fn in_version_3_a_revision_whose_keys_alone_exceed_the_budget_leaves_no_events() {
    let mut fixture = Fixture::of_version(3);
    fixture.store.set_quota(64 << 20);
    (0..1100).for_each(|number| _ = fixture.put(&format!("{number:04000}"), ""));
    fixture.run(Command::Action(delete(KeyRange::prefix("")))).unwrap();
    assert_eq!((fixture.revisions(1102), fixture.store.usage().unwrap().history_bytes), (Err(1103), 0));
    assert_eq!((fixture.put("a", ""), fixture.revisions(1103).unwrap().len(), fixture.at(1102).len()), (1103, 1, 0));
}

#[test]
fn in_version_3_a_deletion_whose_values_exceed_the_budget_keeps_its_events() {
    let mut fixture = Fixture::of_version(3);
    fixture.store.set_quota(64 << 20);
    (0..5).for_each(|number| _ = fixture.put(&number.to_string(), &"x".repeat(1 << 20)));
    fixture.run(Command::Action(delete(KeyRange::prefix("")))).unwrap();
    let events = fixture.revisions(7).unwrap().remove(0).events;
    assert_eq!((events.len(), events.iter().all(|event| event.previous.is_none()), fixture.revisions(6)), (5, true, Err(7)));
}
