//! Tests the watches of selected keys: the replicas' answers, and what a client accepts of them (R26).

use super::fetches::{fetch, keys, page, tiny, write};
use super::version_2::{Fixture, text, transaction};
use crate::kv::*;
use pbft_crypto::seeded::Rng;
use pbft_message::{MAX_FETCH_BYTES, codec};
use pbft_protocol::service::{FetchStep, Queries};

pub fn question(prefix: &str, revision: u64) -> WatchQuestion {
    let selection = Selection::of([(Interval::prefix(prefix), true)]);
    WatchQuestion { selection, from: Cursor::start_of(revision), rights: RightsVersion::default(), wait: Wait::No, is_first: false }
}

fn ask(fixture: &Fixture, question: &WatchQuestion, bookmark: &mut u64) -> Option<WatchAnswer> {
    let answer = fixture.store.query(fixture.context.client, &question.encode(), bookmark)?;
    Some(codec::decode(&answer).unwrap())
}

fn describe(answer: Option<WatchAnswer>) -> String {
    let Some(WatchAnswer::Page(page)) = answer else { return format!("{answer:?}") };
    let events = page.events.iter().map(|PlacedEvent { event, .. }| format!("{}@{} ", text(&event.key), event.revision));
    format!("{}to {}", events.collect::<String>(), page.next.revision)
}

pub fn answer(fixture: &Fixture, question: &WatchQuestion) -> String {
    describe(ask(fixture, question, &mut 0))
}

fn compact(fixture: &mut Fixture) {
    fixture.run(Command::Compact { revision: fixture.store.revision() }).unwrap();
}

#[test]
fn r26_answers_and_fetched_pages_hold_exactly_the_selected_events() {
    let mut rng = Rng::new(1);
    let mut fixture = tiny(NEWEST_STORE_VERSION);
    (0..200).for_each(|_| write(&mut fixture, &mut rng));
    let feed = fixture.revisions(2).unwrap();
    for _ in 0..60 {
        let selection = Selection::of([true, false].map(|wants_previous| ((&keys(&mut rng)).into(), wants_previous)));
        let wanted = rng.between(2, 90)..180;
        let mut expected = feed.clone();
        for revision in &mut expected {
            revision.retain(|event| selection.keys.contains(&event.key));
            revision
                .events
                .iter_mut()
                .for_each(|event| _ = event.previous.take_if(|_| !selection.with_previous.contains(&event.key)));
        }
        expected.retain(|revision| wanted.contains(&revision.revision) && !revision.events.is_empty());

        let mut assembler = PageAssembler::new(wanted.start);
        let mut found = Vec::new();
        while assembler.cursor().revision < wanted.end {
            let question = WatchQuestion { selection: selection.clone(), from: assembler.cursor(), ..question("", 0) };
            found.extend(assembler.extend(match ask(&fixture, &question, &mut 0) {
                Some(WatchAnswer::Page(page)) if rng.percent(50) => page,
                _ => codec::decode(&page(&mut fixture, &mut rng, &FetchQuestion::Watched(question, wanted.end))).unwrap(),
            }));
        }
        found.retain(|revision| revision.revision < wanted.end);
        assert_eq!(found, expected);
    }
}

#[test]
fn r26_a_question_waits_for_its_own_keys_and_moves_forward_meanwhile() {
    let mut fixture = Fixture::new();
    let [now, for_revision, for_event] =
        [Wait::No, Wait::ForRevision, Wait::ForEvent].map(|wait| WatchQuestion { wait, ..question("quiet", 2) });
    assert_eq!([answer(&fixture, &now), answer(&fixture, &for_revision)], ["to 2", "None"]);
    fixture.put("busy", "");
    assert_eq!(answer(&fixture, &for_revision), "to 3");
    let mut bookmark = 0;
    assert_eq!((ask(&fixture, &for_event, &mut bookmark), bookmark), (None, 3));
    fixture.put("quiet", "");
    assert_eq!(describe(ask(&fixture, &for_event, &mut bookmark)), "quiet@3 to 4");
}

#[test]
fn r26_a_compaction_ends_only_the_watches_that_are_new_or_may_have_lost_an_event() {
    let mut fixture = Fixture::new();
    (0..3).for_each(|_| _ = fixture.put("busy", ""));
    compact(&mut fixture);
    fixture.put("quiet", "");
    assert_eq!(answer(&fixture, &question("quiet", 2)), "quiet@5 to 6");
    assert_eq!(answer(&fixture, &question("busy", 4)), "busy@4 to 6");
    let ended = [
        answer(&fixture, &question("busy", 3)),
        answer(&fixture, &WatchQuestion { is_first: true, ..question("quiet", 2) }),
        answer(&fixture.restored(), &question("quiet", 2)),
    ];
    assert_eq!(ended, [false, false, true].map(|is_total| format!("Some(Compacted {{ oldest: 4, is_total: {is_total} }})")));
    for revision in [3, 4] {
        assert_eq!(fetch(&mut fixture, &FetchQuestion::Watched(question("busy", revision), 6), |_| {}), FetchStep::Declined);
    }
}

#[test]
fn r26_a_watch_ends_when_the_replica_no_longer_knows_the_dropped_keys() {
    let mut fixture = Fixture::new();
    fixture.put("quiet", "");
    for _ in 0..23 {
        fixture.context.time += 1_000_000;
        fixture.run(transaction((0..100).map(|number| Action::Put(Put::new(format!("{number:04000}"), ""))).collect())).unwrap();
    }
    compact(&mut fixture);
    assert_eq!(
        [2, 10].map(|from| answer(&fixture, &question("quiet", from))),
        ["Some(Compacted { oldest: 25, is_total: true })", "to 26"]
    );
    fixture.store.skip_revisions(5);
    assert_eq!(answer(&fixture, &question("quiet", 26)), "Some(Compacted { oldest: 31, is_total: true })");
}

#[test]
fn r26_any_number_of_watched_keys_fits_into_a_question_that_leaves_out_other_prefixes() {
    for width in [5, 400, 4000] {
        let keys = itertools::iproduct!(["a", "c"], 0..1000).map(|(prefix, number)| format!("{prefix}/{number:0width$}"));
        let watched: Vec<(Interval, bool)> = keys.map(|key| ((&KeyRange::key(key)).into(), true)).collect();
        let selection = Selection::of(watched.clone());
        assert!(watched.iter().all(|(keys, _)| selection.covers(keys, true)));
        assert!(!selection.keys.contains(b"b/1"));
        assert!(FetchQuestion::Watched(WatchQuestion { selection, ..question("", 2) }, 2).encode().len() <= MAX_FETCH_BYTES);
    }
}

fn page_of(revisions: &[u64], next: u64) -> WatchPage {
    let event = |revision| Event { revision, key: b"k".as_slice().into(), entry: None, previous: None, ends_revision: false };
    let events = revisions.iter().map(|revision| PlacedEvent { index: 0, event: event(*revision) }).collect();
    WatchPage { events, next: Cursor::start_of(next), more_through: None }
}

/// The page that four replicas agree on from revision 2, and whether that is settled.
fn agreed(pages: &[&WatchPage]) -> Option<(WatchPage, bool)> {
    let mut tally = WatchTally::new(Cursor::start_of(2), 2, 3);
    pages.iter().for_each(|page| tally.add(&codec::encode(&WatchAnswer::Page((*page).clone()))));
    let agreement = tally.agreement()?;
    let Agreement::Answer(WatchAnswer::Page(page)) = agreement.clone() else { panic!("{agreement:?}") };
    Some((page, tally.is_settled(&agreement)))
}

#[test]
fn r26_no_page_of_a_liar_skips_repeats_or_invents_an_event_or_shortens_a_settled_page() {
    let honest = page_of(&[3, 5], 7);
    let lagging = page_of(&[3, 5], 6);
    assert_eq!(agreed(&[&honest, &lagging]), Some((lagging.clone(), true)));
    for (first, second, third, length, next) in itertools::iproduct!(1..8, 1..8, 1..8, 0..4, 1..9) {
        let lie = page_of(&[first, second, third][..length], next);
        assert_eq!(agreed(&[&lie]), None);
        for pages in [&[&lie, &honest][..], &[&honest, &lie], &[&lagging, &honest, &lie]] {
            let Some((page, is_settled)) = agreed(pages) else { continue };
            let end = page.next.revision;
            assert_eq!(page, page_of(&Vec::from_iter([3, 5].into_iter().filter(|revision| *revision < end)), end.min(7)));
            assert!(!is_settled || end >= 6, "{lie:?}");
        }
    }
}

#[test]
fn r26_a_liar_neither_invents_nor_hides_a_backlog() {
    let [none, real, invented] = [None, Some(20), Some(99)].map(|more_through| WatchPage { more_through, ..page_of(&[3], 4) });
    assert_eq!(agreed(&[&none, &real]), Some((none.clone(), false)));
    assert_eq!(agreed(&[&none, &none, &invented]), Some((none.clone(), true)));
    assert_eq!(agreed(&[&real, &real, &invented]), Some((real.clone(), true)));
}
