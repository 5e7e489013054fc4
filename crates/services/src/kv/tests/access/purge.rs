//! Tests that a purge leaves no old value in the state, and harms nothing else (R39).

use super::reseal::{seal, sealed};
use super::{edit, edits, proposal};
use crate::kv::tests::version_2::{Fixture, SECOND, delete, parameters, transaction};
use crate::kv::tests::{chunks, context};
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_crypto::seeded::Rng;
use pbft_message::codec;
use pbft_protocol::service::{AccessControl, Service};

fn first_step(keys: KeyRange, spared: Option<u8>) -> Purge {
    Purge { keys, spared: spared.map(|secret| SecretId([secret; 16])), from: None }
}

impl Fixture {
    /// Runs a step after the debt of the last one has been repaid.
    fn purge_step(&mut self, purge: &Purge) -> Result<PurgeProgress, StoreError> {
        self.context.time += SECOND;
        let ResponseBody::Purged(progress) = self.run(Command::Purge(purge.clone()))?.body else { panic!("not a purge") };
        Ok(progress)
    }

    /// Purges a prefix of a small store, which takes one step.
    fn purge(&mut self, prefix: &str, spared: Option<u8>) -> Result<u64, StoreError> {
        let progress = self.purge_step(&first_step(KeyRange::prefix(prefix), spared))?;
        assert_eq!((progress.next, progress.joint_write), (None, None));
        Ok(progress.versions)
    }

    fn holds(&self, text: &str) -> bool {
        chunks(&*self.store.snapshot()).iter().any(|chunk| String::from_utf8_lossy(chunk).contains(text))
    }

    fn value_at(&mut self, key: &str, revision: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let response = self.run(Range { revision, ..Range::new(KeyRange::key(key)) })?;
        let ResponseBody::Actions(results) = response.body else { panic!("not actions") };
        let [ActionResult::Range(range)] = &results[..] else { panic!("not a range") };
        Ok(range.entries.first().map(|entry| entry.value.to_vec()))
    }

    /// The revision and author of each version, purged ones too.
    fn trail(&mut self, key: &str) -> Vec<String> {
        let command = Command::PurgedHistory { key: key.as_bytes().into(), through: u64::MAX };
        let ResponseBody::PurgedHistory(history) = self.run(command).unwrap().body else { panic!("not a history") };
        assert!(history.page.versions.iter().flat_map(|version| &version.entry).all(|entry| entry.value.is_empty()));
        history
            .page
            .versions
            .into_iter()
            .map(|version| format!("{} {}", version.revision, version.author.unwrap().account))
            .collect()
    }

    fn floors(&mut self, keys: &[&str]) -> Vec<u64> {
        let ResponseBody::Zones(zones) = self.run(Command::Zones).unwrap().body else { panic!("not zones") };
        keys.iter().map(|key| zones.floor_of(&KeyRange::key(key)).compacted).collect()
    }
}

#[test]
fn r39_a_purge_erases_old_values_and_keeps_their_authors_and_the_history_of_other_keys() {
    let mut fixture = Fixture::with_accounts();
    for (key, value) in [("a/x/1", "secret-1"), ("a/y", "other-1"), ("a/x/2", "secret-2"), ("a/y", "other-2"), ("a/x/2", "now")] {
        fixture.by(1).put(key, value);
    }
    assert_eq!(fixture.run(Command::Action(delete(KeyRange::key("a/x/1")))).unwrap().revision, 7);
    assert!(fixture.holds("secret-"));
    assert_eq!(fixture.purge("a/x/", None), Ok(2));

    let mut fixture = fixture.restored();
    assert!(!fixture.holds("secret-"));
    assert_eq!(fixture.value_at("a/x/2", 4), Err(StoreError::Compacted { oldest: 7 }));
    assert_eq!(fixture.run(Range { revision: 6, ..Range::new(KeyRange::prefix("a/")) }), Err(StoreError::Compacted { oldest: 7 }));
    assert_eq!(fixture.value_at("a/x/2", 7), Ok(Some(b"now".to_vec())));
    assert_eq!(fixture.value_at("a/y", 3), Ok(Some(b"other-1".to_vec())));
    assert_eq!(fixture.floors(&["a/w", "a/x/", "a/x/9", "a/x0", "b"]), [0, 7, 7, 0, 0]);
    assert_eq!(fixture.history("a/x/2", u64::MAX).versions.len(), 1);
    assert_eq!([fixture.trail("a/x/1"), fixture.trail("a/x/2")], [["7 a", "2 a"], ["6 a", "4 a"]]);
    assert_eq!(fixture.purge("a/x/", None), Ok(0));
    assert_eq!(Fixture::of_version(5).purge("a", None), Err(StoreError::Unsupported));
}

#[test]
fn r39_no_event_has_an_emptied_value() {
    let mut fixture = Fixture::new();
    fixture.put("k", "old");
    fixture.put("k", "new");
    fixture.purge("k", None).unwrap();
    assert_eq!(fixture.page(Cursor::start_of(2)), Some(EventPage::Compacted { oldest: 3 }));
    let Some(EventPage::Events(events)) = fixture.page(Cursor::start_of(3)) else { panic!("no events") };
    assert_eq!((&*events[0].entry.clone().unwrap().value, &events[0].previous), (&b"new"[..], &None));
}

#[test]
fn r39_guarded_keys_are_purged_only_with_the_right_to_compact() {
    let mut fixture = Fixture::with_accounts();
    let write = |fixture: &mut Fixture, value: &[u8]| {
        let JointWrite { id, digest, .. } = fixture.by(2).joint(proposal(value)).unwrap();
        fixture.by(1).run(Command::Approve { id, digest }).unwrap().revision
    };
    let current = |text| sealed(SealedFormat::V2, 1, text);
    write(&mut fixture, b"plain-value");
    fixture.edit(&[seal("j", 1)]).unwrap();
    assert_eq!([write(&mut fixture, &current("first")), write(&mut fixture, &current("second"))], [3, 4]);

    assert_eq!(fixture.purge("j", None), Err(Denial::Guarded.into()));
    assert_eq!(fixture.purge("b", None), Err(Denial::Account.into()));
    for (prefix, secret) in [("j", 2), ("a", 1), ("", 1)] {
        assert_eq!(fixture.purge(prefix, Some(secret)), Err(Denial::Sealed.into()));
    }
    assert_eq!(fixture.by(9).purge("j", Some(1)), Err(Denial::Account.into()));
    assert_eq!(fixture.by(1).purge("j", Some(1)), Err(Denial::Guarded.into()));
    assert!(fixture.holds("plain-value"));

    fixture.edit(&[edit("a", AccountEdit::Compaction(true))]).unwrap();
    assert_eq!(fixture.by(1).purge("j", Some(1)), Ok(1));
    assert!(!fixture.holds("plain-value"));
    assert_eq!(fixture.by(2).purge("j", Some(1)), Ok(0), "any writer can confirm that nothing is left");
    fixture.by(1);
    assert_eq!(fixture.value_at("j", 2), Err(StoreError::Compacted { oldest: 3 }));
    assert_eq!(fixture.value_at("j", 3), Ok(Some(current("first"))));
    assert_eq!(fixture.purge("j", None), Ok(1));
    assert_eq!(fixture.trail("j"), ["4 b", "3 b", "2 b"]);
}

#[test]
fn r39_the_last_step_names_a_pending_joint_write_and_selects_the_results_with_values() {
    let mut fixture = Fixture::with_accounts();
    fixture.by(1).put("a", "value");
    fixture.by(2).put("b", "value");
    let pending = fixture.by(1).joint(proposal(b"plain")).unwrap();
    let mut result = |client: u8, bytes: Vec<u8>| {
        let context = fixture.by(client).context;
        fixture.store.execute(&context, &bytes)
    };
    let results = [
        result(1, Operation::get("a").encode()),
        result(1, Command::from(Range::new(KeyRange::key("a"))).encode()),
        result(1, Command::TimedHistory { key: b"a"[..].into(), through: 9 }.encode()),
        result(1, Command::from(Put { previous: true, ..Put::new("a", "new") }).encode()),
        result(1, Command::from(Put::new("a", "newer")).encode()),
        result(2, Operation::get("b").encode()),
        codec::encode(&Ok::<_, StoreError>(Response { revision: 1, body: ResponseBody::JointWrite(Box::new(pending.clone())) })),
    ];
    let selected = |fixture: &mut Fixture| {
        let is_purged = fixture.store.take_purged_results().unwrap();
        results.each_ref().map(|result| is_purged(result))
    };
    fixture.by(1).purge("a", None).unwrap();
    assert_eq!(selected(&mut fixture), [true, true, true, true, false, false, false]);
    assert!(fixture.store.take_purged_results().is_none());

    fixture.edit(&[seal("j", 1), edit("a", AccountEdit::Compaction(true))]).unwrap();
    assert_eq!(fixture.purge_step(&first_step(KeyRange::prefix("j"), Some(1))).unwrap().joint_write, Some(pending.id));
    assert_eq!(selected(&mut fixture), [false, false, false, false, false, false, true]);
}

#[test]
fn r39_an_account_that_has_purged_many_ranges_must_join_them_and_hinders_no_other() {
    let mut fixture = Fixture::with_accounts();
    let mut purge_new_key = |client: u8, key: String| {
        fixture.by(client).put(&key, "old");
        fixture.put(&key, "new");
        fixture.purge(&key, None)
    };
    let long_key = |number: usize| format!("a{number}{}", "x".repeat(4000));
    assert!((0..4).all(|number| purge_new_key(1, long_key(number)) == Ok(1)));
    assert_eq!(purge_new_key(1, long_key(4)).unwrap_err().refusal(), Some(Refusal::PurgedRanges));
    assert_eq!(purge_new_key(2, "b".to_owned()), Ok(1));
    assert_eq!(purge_new_key(1, "a".to_owned()), Ok(2));
    assert_eq!(purge_new_key(1, long_key(5)), Ok(1));
    assert_eq!(fixture.floors(&["a", &long_key(0), &long_key(5), "a6", "b", "c"]), [15, 15, 17, 15, 13, 0]);
}

/// Tiny chunks give this store several runs, separated values, and sealed segments of both of the history's formats.
#[test]
fn r39_a_purge_of_a_large_store_takes_steps_between_which_others_write_and_replicas_restart() {
    let tiny = || Fixture { store: KeyValueStore::with_sizes(&parameters(), Sizes::TINY), context: context(4 << 20) };
    let (mut fixture, mut rng) = (tiny(), Rng::new(1));
    fixture.store.set_version(3);
    fixture.edit(&edits()).unwrap();
    let mut write = |fixture: &mut Fixture, text: &str, keys: std::ops::Range<usize>| {
        let mut put = |key: String, text: &str| Action::Put(Put::new(key, text.repeat(rng.pick(&[1, 1, 30, 100]))));
        let puts = keys.flat_map(|number| [put(format!("a/x/{number}"), text), put(format!("a/y/{number}"), "other-")]).collect();
        fixture.context.time += SECOND;
        fixture.by(1).run(transaction(puts)).unwrap().revision
    };
    for (version, keys) in [(3, 0..100), (3, 0..100), (6, 0..3000), (6, 1000..3000)] {
        fixture.store.set_version(version);
        write(&mut fixture, "secret-", keys);
    }
    write(&mut fixture, "current-", 0..2000);
    fixture.context.time += SECOND;
    fixture.run(Command::Action(delete(KeyRange { end: RangeEnd::before("a/x/3"), ..KeyRange::key("a/x/2") }))).unwrap();
    let others_before = fixture.range(Range { revision: 5, ..Range::new(KeyRange::prefix("a/y/1")) }).entries;

    let (mut purge, mut steps) = (first_step(KeyRange::prefix("a/x/"), None), 0);
    let mut reported = chunks(&*fixture.store.snapshot());
    fixture.store.changed_chunks();
    while steps == 0 || purge.from.is_some() {
        let mut restarted = Fixture { context: fixture.context, ..tiny() };
        restarted.store.restore(reported.clone()).unwrap();
        let progress = fixture.purge_step(&purge).unwrap();
        assert_eq!(restarted.purge_step(&purge), Ok(progress));
        assert!(chunks(&*restarted.store.snapshot()) == chunks(&*fixture.store.snapshot()));
        (purge.from, steps) = (progress.next, steps + 1);
        write(&mut fixture, "current-", 0..5);

        let snapshot = fixture.store.snapshot();
        reported.resize(snapshot.chunk_count() as usize, Vec::new());
        for index in fixture.store.changed_chunks() {
            reported[index as usize] = snapshot.chunk(index);
        }
        assert!(reported == chunks(&*snapshot));
    }
    assert!(steps > 1, "{steps}");
    assert_eq!((fixture.holds("secret-"), fixture.store.check_invariants()), (false, Ok(())));
    assert!(fixture.range(Range { revision: 5, ..Range::new(KeyRange::prefix("a/y/1")) }).entries == others_before);
}
