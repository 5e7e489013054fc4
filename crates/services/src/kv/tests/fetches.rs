//! Tests that pages which are built in steps equal the results of ordered reads (R34).

use super::context;
use super::version_2::{Fixture, delete, parameters, transaction};
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_crypto::seeded::Rng;
use pbft_message::codec;
use pbft_protocol::service::{FetchStep, Queries, Quota, Service};

pub fn tiny(version: u32) -> Fixture {
    let mut store = KeyValueStore::with_sizes(&parameters(), Sizes::TINY);
    store.set_version(version);
    Fixture { store, context: context(4 << 20) }
}

fn key(rng: &mut Rng) -> String {
    format!("{:02}", rng.below(90))
}

pub fn keys(rng: &mut Rng) -> KeyRange {
    match rng.below(4) {
        0 => KeyRange::key(key(rng)),
        1 => KeyRange::prefix(&key(rng)[..rng.below(2) as usize]),
        _ => KeyRange { end: RangeEnd::before(rng.pick(&["5", "9"])), ..KeyRange::key(key(rng)) },
    }
}

pub fn write(fixture: &mut Fixture, rng: &mut Rng) {
    let action = match rng.below(20) {
        0 => delete(KeyRange::prefix(&key(rng)[..1])),
        _ => Action::Put(Put::new(key(rng), vec![7; rng.pick(&[0, 9, 9, 300])])),
    };
    fixture.run(Command::Action(action)).unwrap();
}

pub fn fetch(fixture: &mut Fixture, question: &FetchQuestion, mut between_steps: impl FnMut(&mut Fixture)) -> FetchStep {
    let mut progress = None;
    loop {
        match fixture.store.fetch(fixture.context.client, &question.encode(), &mut progress) {
            FetchStep::Unfinished => between_steps(fixture),
            step => return step,
        }
    }
}

/// A page, which must be the same with and without writes between its steps.
pub fn page(fixture: &mut Fixture, rng: &mut Rng, question: &FetchQuestion) -> Vec<u8> {
    let disturbed = fetch(fixture, question, |fixture| write(fixture, rng));
    assert_eq!(disturbed, fetch(fixture, question, |_| {}));
    let FetchStep::Page(page) = disturbed else { panic!("{disturbed:?}") };
    page
}

#[test]
fn r34_the_pages_of_a_range_add_up_to_its_ordered_result() {
    for version in [2, NEWEST_STORE_VERSION] {
        let mut rng = Rng::new(version.into());
        let mut fixture = tiny(version);
        (0..200).for_each(|_| write(&mut fixture, &mut rng));
        for _ in 0..100 {
            let mut range = Range {
                revision: rng.pick(&[60, 150, fixture.store.revision()]),
                limit: rng.pick(&[0, 0, 1, 7]),
                offset: rng.pick(&[0, 0, 0, 2]),
                keys_only: rng.percent(20),
                count_only: rng.percent(10),
                mod_revisions: (rng.pick(&[0, 50]), u64::MAX),
                ..Range::new(keys(&mut rng))
            };
            let expected = RangeResult { revision: range.revision, ..fixture.range(range.clone()) };
            let mut all = RangeResult { is_partial: true, ..RangeResult::default() };
            while all.is_partial {
                let next: RangeResult =
                    codec::decode(&page(&mut fixture, &mut rng, &FetchQuestion::Range(None, range.clone()))).unwrap();
                range = range.after(&next);
                all = RangeResult { entries: [all.entries, next.entries].concat(), count: all.count + next.count, ..next };
            }
            assert_eq!(all, expected, "{range:?}");
        }
    }
}

#[test]
fn r34_the_events_of_a_range_are_those_of_the_feed() {
    let mut rng = Rng::new(1);
    let mut fixture = tiny(NEWEST_STORE_VERSION);
    (0..200).for_each(|_| write(&mut fixture, &mut rng));
    let feed = fixture.revisions(2).unwrap();
    for _ in 0..30 {
        let keys = keys(&mut rng);
        let wanted = rng.between(2, 90)..rng.between(91, 180);
        let mut expected = feed.clone();
        expected.iter_mut().for_each(|revision| revision.retain(|event| keys.contains(&event.key)));
        expected.retain(|revision| wanted.contains(&revision.revision) && !revision.events.is_empty());
        let mut all = RangeEvents { events: Vec::new(), next: Cursor { revision: wanted.start, index: 0 } };
        while all.next.revision < wanted.end {
            let question = EventsQuestion {
                keys: keys.clone(),
                from: all.next,
                end: wanted.end,
                compacted: 0,
                rights: RightsVersion::default(),
            };
            let page: RangeEvents = codec::decode(&page(&mut fixture, &mut rng, &FetchQuestion::Events(question))).unwrap();
            all.events.extend(page.events);
            all.next = page.next;
            assert!(expected.starts_with(&whole_revisions(&all)));
        }
        assert_eq!(whole_revisions(&all), expected);
    }
}

/// The revisions before `next`, whose events have all arrived.
fn whole_revisions(range: &RangeEvents) -> Vec<Revision> {
    let mut revisions = Vec::new();
    for events in range.events.chunk_by(|one, other| one.revision == other.revision) {
        let revision = events.first().unwrap().revision;
        if revision >= range.next.revision {
            break;
        }
        let mut events = events.to_vec();
        events.last_mut().unwrap().ends_revision = true;
        revisions.push(Revision { revision, events });
    }
    revisions
}

fn random_range(rng: &mut Rng) -> Range {
    Range {
        revision: rng.pick(&[60, 150]),
        limit: rng.pick(&[0, 1, 7]),
        keys_only: rng.percent(20),
        mod_revisions: (rng.pick(&[0, 50]), u64::MAX),
        ..Range::new(keys(rng))
    }
}

#[test]
fn r34_an_outline_leads_to_the_pages_that_are_read_in_turn() {
    let mut rng = Rng::new(2);
    let mut fixture = tiny(NEWEST_STORE_VERSION);
    (0..200).for_each(|_| write(&mut fixture, &mut rng));
    for _ in 0..50 {
        let range = Range { offset: rng.below(2), ..random_range(&mut rng) };
        let mut ask = |question| page(&mut fixture, &mut rng, &question);
        let outline: Outline = codec::decode(&ask(FetchQuestion::Outline(None, range.clone()))).unwrap();
        let mut all = RangeResult { is_partial: true, ..RangeResult::default() };
        for (before, read) in [(0, range.clone())].into_iter().chain(outline.reads(&range)) {
            assert_eq!((all.entries.len() as u64, all.is_partial), (before, true));
            let next: RangeResult = codec::decode(&ask(FetchQuestion::Part(None, read))).unwrap();
            all = RangeResult { entries: [all.entries, next.entries].concat(), ..next };
        }
        assert_eq!(all, RangeResult { revision: range.revision, count: 0, ..fixture.range(range) });
    }
}

#[test]
fn r34_picked_pages_add_up_to_the_ordered_result_for_every_order() {
    let mut rng = Rng::new(3);
    let mut fixture = tiny(NEWEST_STORE_VERSION);
    (0..200).for_each(|_| write(&mut fixture, &mut rng));
    let fields = [SortField::Key, SortField::Version, SortField::CreateRevision, SortField::ModRevision, SortField::Value];
    for (field, descending, _) in itertools::iproduct!(fields, [false, true], 0..6) {
        let sort = Sort { field, descending };
        let mut range = Range { sort: Some(sort), ..random_range(&mut rng) };
        range.keys_only &= field != SortField::Value;
        let expected = RangeResult { revision: range.revision, ..fixture.range(range.clone()) };
        let mut all = RangeResult { is_partial: true, ..RangeResult::default() };
        while all.is_partial {
            let question = FetchQuestion::First(None, range.clone(), all.entries.last().map(|last| Rank::of(last, sort)));
            let next: RangeResult = codec::decode(&page(&mut fixture, &mut rng, &question)).unwrap();
            range = Range { offset: 0, ..range.after(&next) };
            all = RangeResult { entries: [all.entries, next.entries].concat(), ..next };
        }
        assert_eq!(all, expected, "{range:?}");
    }
}

fn random_read(rng: &mut Rng) -> Action {
    let sort = Sort { field: rng.pick(&[SortField::Key, SortField::ModRevision, SortField::Value]), descending: rng.percent(50) };
    Action::Range(Range {
        revision: rng.pick(&[0, 0, 150]),
        limit: rng.pick(&[0, 0, 3]),
        sort: rng.percent(30).then_some(sort),
        keys_only: rng.percent(20),
        count_only: rng.percent(10),
        ..Range::new(keys(rng))
    })
}

fn random_transaction(rng: &mut Rng) -> Transaction {
    let condition = Condition { keys: keys(rng), relation: Relation::Less, operand: Operand::Version(3) };
    Transaction { conditions: vec![condition], success: vec![random_read(rng), random_read(rng)], failure: vec![random_read(rng)] }
}

#[test]
fn r34_a_fetched_command_equals_the_ordered_one_at_its_revision() {
    let mut rng = Rng::new(4);
    let mut fixture = tiny(NEWEST_STORE_VERSION);
    (0..200).for_each(|_| write(&mut fixture, &mut rng));
    for _ in 0..50 {
        let mut outer = random_transaction(&mut rng);
        outer.success.push(Action::Nested(1));
        let nested = Command::Transaction(vec![outer, random_transaction(&mut rng)]);
        let command = if rng.percent(70) { nested } else { Command::Action(random_read(&mut rng)) };
        let ordered = fixture.run(command.clone()).unwrap();
        let fetched = page(&mut fixture, &mut rng, &FetchQuestion::Command(None, command.clone(), ordered.revision));
        assert_eq!(codec::decode(&fetched), Ok(ordered), "{command:?}");
    }
}

#[test]
fn r34_a_command_is_declined_if_it_writes_or_needs_a_revision_that_it_may_not_read() {
    let mut fixture = filled(tiny(NEWEST_STORE_VERSION), 3);
    let revision = fixture.put("a", "");
    fixture.run(Command::Compact { revision }).unwrap();
    fixture.put("a", "");
    let condition = Condition { keys: KeyRange::key("a"), relation: Relation::Less, operand: Operand::Version(3) };
    let comparison = Command::Transaction(vec![Transaction { conditions: vec![condition], ..Transaction::default() }]);
    let mut ask = |command, revision| fetch(&mut fixture, &FetchQuestion::Command(None, command, revision), |_| {});
    assert_eq!(ask(all_from("0", 0).into(), 5), FetchStep::Behind);
    assert_eq!(ask(Put::new("a", "").into(), 3), FetchStep::Declined);
    assert_eq!(ask(Command::Status, 3), FetchStep::Declined);
    assert_eq!(ask(all_from("0", 4).into(), 3), FetchStep::Declined);
    assert_eq!(ask(all_from("0", 0).into(), 2), FetchStep::Declined);
    assert_eq!(ask(comparison, 2), FetchStep::Declined);
}

#[test]
fn r34_a_transaction_that_scans_the_store_many_times_is_declined_even_if_its_counts_are_remembered() {
    let is_declined = [5, 20].map(|scans| {
        let mut fixture = filled(tiny(NEWEST_STORE_VERSION), 300);
        let revision = fixture.put("a", "");
        let count = Action::Range(Range { count_only: true, ..all_from("0", 0) });
        let question = FetchQuestion::Command(None, transaction(vec![count; scans]), revision);
        [(); 2].map(|()| fetch(&mut fixture, &question, |_| {}) == FetchStep::Declined)
    });
    assert_eq!(is_declined, [[false, false], [true, true]]);
}

fn filled(mut fixture: Fixture, count: usize) -> Fixture {
    fixture.run(transaction((0..count).map(|number| Action::Put(Put::new(format!("{number:04}"), ""))).collect())).unwrap();
    fixture
}

fn all_from(start: &str, revision: u64) -> Range {
    Range { revision, limit: 2, ..Range::new(KeyRange { end: RangeEnd::Last, ..KeyRange::key(start) }) }
}

#[test]
fn r34_only_the_first_page_of_a_list_counts_all_keys_and_absent_keys_take_steps_too() {
    let mut fixture = filled(tiny(NEWEST_STORE_VERSION), 300);
    let steps = [("0000", 2), ("0002", 2), ("0004", 2), ("0000", 1)].map(|(start, revision)| {
        let mut steps = 1;
        fetch(&mut fixture, &FetchQuestion::Range(None, all_from(start, revision)), |_| steps += 1);
        steps
    });
    assert_eq!(steps, [101, 2, 2, 199]);
}

#[test]
fn r34_a_fetch_waits_for_its_revision_and_ends_with_a_compaction_whose_error_the_pin_gives() {
    let mut fixture = filled(tiny(NEWEST_STORE_VERSION), 30);
    assert_eq!(fetch(&mut fixture, &FetchQuestion::Range(None, all_from("0", 3)), |_| {}), FetchStep::Behind);
    assert_eq!(fixture.run(all_from("0", 3).pin()), Err(StoreError::FutureRevision { current: 2 }));
    let revision = fixture.put("a", "");
    let compact = |fixture: &mut Fixture| drop(fixture.run(Command::Compact { revision }));
    assert_eq!(fetch(&mut fixture, &FetchQuestion::Range(None, all_from("0", 2)), compact), FetchStep::Declined);
    assert_eq!(fixture.run(all_from("0", 2).pin()), Err(StoreError::Compacted { oldest: 3 }));
    assert_eq!(fixture.run(all_from("", 0).pin()).unwrap().revision, 3);
}

#[test]
fn r09_ordered_scans_bring_a_snapshot_forward_and_puts_do_not() {
    let mut fixture = filled(Fixture::new(), 1000);
    fixture.put("a", "");
    assert_eq!(fixture.store.extra_replay_bytes(), 0);
    fixture.range(all_from("0", 0));
    assert!((2_000..5_000).contains(&fixture.store.extra_replay_bytes()), "{}", fixture.store.extra_replay_bytes());
}

#[test]
fn r34_only_the_fetches_of_single_keys_are_short() {
    let store = tiny(NEWEST_STORE_VERSION).store;
    let [key, prefix] = [KeyRange::key("a"), KeyRange::prefix("a")].map(Range::new);
    let [get, list] = [key.clone(), prefix].map(Action::Range);
    let branches = |success: &Action, failure: &Action| {
        Command::Transaction(vec![Transaction {
            success: vec![success.clone()],
            failure: vec![failure.clone()],
            ..Transaction::default()
        }])
    };
    let commands = [Command::Action(get.clone()), branches(&get, &get), Command::Action(list.clone()), branches(&get, &list)];
    let are_short = commands.map(|command| store.is_short_fetch(&FetchQuestion::Command(None, command, 1).encode()));
    assert_eq!(are_short, [true, true, false, false]);
    assert!(!store.is_short_fetch(b"\xff"));
}
