//! Tests that each zone keeps its own history (R35).

use super::{edit, edits, guard};
use crate::kv::tests::version_2::{Fixture, SECOND, delete, parameters, text, transaction};
use crate::kv::tests::{chunks, context};
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_message::codec;
use pbft_protocol::service::{FetchStep, Queries, Quota, Service};

/// The accounts a and b, which share `j`. From version 4 on, the history has room for about 130 small changes.
fn neighbours(version: u32) -> Fixture {
    let mut fixture = Fixture { store: KeyValueStore::with_sizes(&parameters(), Sizes::TINY), context: context(4 << 20) };
    fixture.store.set_version(version);
    fixture.edit(&edits()).unwrap();
    fixture.edit(&[PolicyEdit::Unguard(Interval::prefix("j"))]).unwrap();
    fixture.store.set_quota(256 << 10);
    fixture
}

impl Fixture {
    fn flood(&mut self, key: &str, value_bytes: usize) {
        (0..300).for_each(|_| _ = self.by(1).put(key, &"x".repeat(value_bytes)));
    }

    /// Continues with a copy that was made through the chunks.
    fn reopen(&mut self) {
        let before = chunks(&*self.store.snapshot());
        assert_eq!(self.store.check_invariants(), Ok(()));
        self.store.restore(before.clone()).unwrap();
        assert_eq!(self.store.check_invariants(), Ok(()));
        assert!(chunks(&*self.store.snapshot()) == before);
    }

    fn floor(&mut self, prefix: &str) -> Floor {
        let ResponseBody::Zones(zones) = self.run(Command::Zones).unwrap().body else { panic!("not zones") };
        zones.floor_of(&KeyRange::prefix(prefix))
    }

    fn authors(&mut self, key: &str) -> Vec<String> {
        self.history(key, u64::MAX).versions.into_iter().map(|version| version.author.unwrap().account).collect()
    }

    fn statuses(&self) -> Vec<AccountStatus> {
        codec::decode(&self.store.query(self.context.client, &Query::Accounts.encode(), &mut 0).unwrap()).unwrap()
    }
}

#[test]
fn r35_a_flood_shortens_only_its_own_zone_also_after_a_switch_from_version_3() {
    for (version, value_bytes) in [(3, 1), (4, 1), (4, 300), (4, 100_000)] {
        let mut fixture = neighbours(version);
        fixture.by(2).actions(transaction(["j", "b"].map(|key| Action::Put(Put::new(key, "old"))).into()));
        fixture.by(1).actions(Command::Action(delete(KeyRange::key("j"))));
        fixture.store.set_version(4);
        fixture.by(2).put("b", "new");
        fixture.flood("a", value_bytes);
        fixture.reopen();
        let lost = fixture.floor("a");
        assert_eq!(
            fixture.run(Range { revision: 5, ..Range::new(KeyRange::key("a")) }),
            Err(StoreError::Compacted { oldest: lost.compacted })
        );
        assert_eq!([fixture.floor("b"), fixture.floor("j"), fixture.floor("")], [Floor::default(), Floor::default(), lost]);
        assert_eq!(fixture.by(2).authors("j"), ["a", "b"]);
        assert_eq!(text(&fixture.range(Range { revision: 2, ..Range::new(KeyRange::prefix("b")) }).entries[0].value), "old");

        let from = Cursor { revision: 2, index: 1 };
        let question =
            EventsQuestion { keys: KeyRange::key("b"), from, end: 5, compacted: 0, rights: RightsVersion { policy: 2, users: 0 } };
        let question = FetchQuestion::Events(question).encode();
        let mut progress = None;
        let step = || fixture.store.fetch(fixture.context.client, &question, &mut progress);
        let Some(FetchStep::Page(page)) = std::iter::repeat_with(step).find(|step| *step != FetchStep::Unfinished) else {
            panic!()
        };
        assert!(codec::decode::<RangeEvents>(&page).unwrap().events.iter().map(|event| event.revision).eq([2, 4]));
    }
}

#[test]
fn r35_an_account_cannot_flush_what_it_did_in_a_range_that_it_has_lost() {
    for change in [edit("a", AccountEdit::Revoke(Right::Write, Interval::prefix("j2"))), guard("j2", &["b"], 1)] {
        let mut fixture = neighbours(4);
        fixture.by(2).put("j2", "");
        fixture.put("j1", "");
        fixture.by(1).put("j2", "");
        fixture.edit(&[change]).unwrap();
        fixture.flood("j1", 1);
        fixture.reopen();
        assert_eq!(fixture.authors("j2"), ["a", "b"]);
        let KeyHistory { versions, compacted, .. } = fixture.history("j1", u64::MAX);
        assert!(versions.iter().map(|version| version.revision).rev().eq(compacted..=304));
    }
}

#[test]
fn r35_a_compaction_fails_only_if_it_raises_no_floor() {
    let mut fixture = neighbours(4);
    fixture.edit(&[edit("a", AccountEdit::Compaction(true))]).unwrap();
    fixture.flood("a", 1);
    let lost = fixture.floor("a");
    fixture.run(Command::Compact { revision: 5 }).unwrap();
    assert_eq!([fixture.floor("a"), fixture.floor("b")], [lost, Floor::at(5)]);
    assert_eq!(fixture.run(Command::Compact { revision: 5 }), Err(StoreError::Compacted { oldest: 5 }));
}

#[test]
fn r35_a_revision_beyond_the_budget_loses_its_entries_and_then_its_events_in_its_own_zone() {
    for (keys, value_bytes, floor) in [(90, 300, Floor::at(92)), (150, 0, Floor::at(152)), (200, 0, Floor::after(202))] {
        let mut fixture = neighbours(4);
        (0..keys).for_each(|number| _ = fixture.put(&format!("a{number}"), &"x".repeat(value_bytes)));
        fixture.actions(Command::Action(delete(KeyRange::prefix("a"))));
        fixture.reopen();
        assert_eq!([fixture.floor("a"), fixture.floor("b")], [floor, Floor::default()]);
    }
}

#[test]
fn r35_an_idle_account_is_not_blamed_when_its_zone_falls_back_to_its_share() {
    let mut fixture = neighbours(4);
    (0..100).for_each(|_| _ = fixture.by(2).put("b", ""));
    fixture.flood("a", 1);
    assert!((1..50).contains(&fixture.floor("b").compacted));
    assert!(fixture.statuses().iter().map(|account| account.discarded_changes > 0).eq([false, true, false]));
}

#[test]
fn r35_the_main_writer_is_blamed_for_the_recent_changes_that_are_lost() {
    for (pause, is_recent) in [(SECOND, true), (60 * SECOND, false)] {
        let mut fixture = neighbours(4);
        for _ in 0..100 {
            fixture.context.time += pause;
            (0..3).for_each(|_| _ = fixture.by(1).put("j1", ""));
            fixture.by(2).put("j2", "");
        }
        let lost = fixture.floor("j").compacted - 1;
        let blamed = Vec::from_iter(fixture.statuses().iter().map(|account| account.discarded_changes));
        assert_eq!(blamed, [0, if is_recent { lost } else { 0 }, 0]);
    }
}

#[test]
fn r35_an_account_with_too_many_ranges_is_reported_and_leaves_the_others_their_zones() {
    let mut fixture = Fixture::new();
    let grants = (0..600).map(|number| edit("a", AccountEdit::Grant(Right::Write, Interval::prefix(format!("x{number}/")))));
    fixture.edit(&Vec::from_iter(edits().into_iter().chain(grants))).unwrap();
    assert!(fixture.statuses().iter().map(|account| account.lacks_zones).eq([false, true, false]));
}

#[test]
fn r35_large_values_get_more_slots_and_every_moved_chunk_is_reported() {
    let mut fixture = neighbours(4);
    fixture.store.set_quota(1 << 30);
    let mut tracked = chunks(&*fixture.store.snapshot());
    for _ in 0..6 {
        fixture.flood("a", 600);
        let snapshot = fixture.store.snapshot();
        tracked.resize(snapshot.chunk_count() as usize, Vec::new());
        fixture.store.changed_chunks().into_iter().for_each(|index| tracked[index as usize] = snapshot.chunk(index));
        assert!(tracked == chunks(&*snapshot));
        fixture.reopen();
    }
    assert_eq!(text(&fixture.range(Range { revision: 2, ..Range::new(KeyRange::key("a")) }).entries[0].value), "x".repeat(600));
}
