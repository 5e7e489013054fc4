//! Tests a feed that is behind, and so has several pages in flight (R34).

use super::script::{LONG, start_at};
use crate::{Feed, Update};
use pbft_message::{ClientMessage, FetchAnswer, ReplicaMessage, codec};
use pbft_services::kv::{
    Cursor, Event, FetchQuestion, Interval, PlacedEvent, Selection, Wait, WatchAnswer, WatchPage, WatchQuestion,
};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Each revision deletes a key that starts with `a` and one that starts with `b`. Ten of these keys fill a span.
const KEY_BYTES: usize = 100_000;

fn selection(prefix: &str) -> Selection {
    Selection::of([(Interval::prefix(prefix), false)])
}

fn page(question: &WatchQuestion, end: u64) -> WatchPage {
    let letter = if question.selection == selection("a") { b'a' } else { b'b' };
    let deletion =
        |revision| Event { revision, key: vec![letter; KEY_BYTES].into(), entry: None, previous: None, ends_revision: false };
    let placed = |revision| PlacedEvent { index: (letter - b'a').into(), event: deletion(revision) };
    WatchPage { events: (question.from.revision..end).map(placed).collect(), next: Cursor::start_of(end), more_through: None }
}

/// A feed of the keys with `a`, up to revision `last`. For the span from one revision to another, `span` gives the end of its
/// page, or `None` to decline it.
async fn feed(last: u64, span: fn(u64, u64) -> Option<u64>) -> Feed {
    feed_at(Duration::from_millis(6), last, span).await
}

async fn feed_at(distance: Duration, last: u64, span: impl Fn(u64, u64) -> Option<u64> + Send + Sync + 'static) -> Feed {
    let store = start_at(distance, LONG, move |_, _, message| match message {
        ClientMessage::ServiceQuery { query, question } => {
            let question = WatchQuestion::decode(&question)?;
            let first = WatchPage { more_through: Some(last), ..page(&question, question.from.revision + 1) };
            Some((Duration::ZERO, ReplicaMessage::ServiceAnswer { query, answer: codec::encode(&WatchAnswer::Page(first)).into() }))
        }
        ClientMessage::Fetch(fetch) => {
            let Ok(FetchQuestion::Watched(question, end)) = codec::decode(&fetch.question) else { return None };
            let answer = match span(question.from.revision, end).map(|end| codec::encode(&page(&question, end))) {
                Some(page) if fetch.digest_only => FetchAnswer::Digest(FetchAnswer::digest_of(&page)),
                Some(page) => FetchAnswer::Page(page.into()),
                None => FetchAnswer::Declined,
            };
            // The last page arrives long after the first.
            let delay = Duration::from_millis(if end > last { 200 } else { 0 });
            Some((delay, ReplicaMessage::Fetched { query: fetch.query, answer }))
        }
        _ => None,
    });
    let store = store.await;
    assert!(distance.is_zero() || !store.client().distance().is_zero());
    store.resume_feed(selection("a"), 2, Default::default())
}

/// The revisions and the keys' letters, until the feed has passed `last`. Each call is cancelled after a short time.
async fn read_through(feed: &mut Feed, last: u64) -> Vec<(u64, u8)> {
    let mut seen = Vec::new();
    let reading = async {
        while feed.position() <= last {
            let Ok(update) = timeout(Duration::from_millis(20), feed.step(Wait::ForEvent)).await else { continue };
            let Ok(Update::Revisions(revisions)) = update else { panic!("{update:?}") };
            seen.extend(revisions.iter().flat_map(|revision| &revision.events).map(|event| (event.revision, event.key[0])));
        }
    };
    timeout(LONG, reading).await.expect("the feed starves");
    seen
}

#[tokio::test]
async fn r26_a_nearby_feed_fetches_ahead_of_a_steady_reader_and_wastes_no_page() {
    let starts = Arc::new(Mutex::new(BTreeSet::new()));
    let noted = starts.clone();
    let span = move |from: u64, end: u64| {
        noted.lock().unwrap().insert(from);
        Some(end.min(from + 10))
    };
    let mut feed = feed_at(Duration::ZERO, 52, span).await;
    let mut seen = read_through(&mut feed, 22).await;
    let fetched_ahead = async {
        while !starts.lock().unwrap().contains(&33) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(LONG, fetched_ahead).await.expect("the feed waits for its reader");
    seen.extend(read_through(&mut feed, 52).await);
    assert_eq!(seen, Vec::from_iter((2..=52).map(|revision| (revision, b'a'))));
    assert_eq!(*starts.lock().unwrap(), BTreeSet::from([3, 13, 23, 33, 43]));
}

#[tokio::test]
async fn r26_a_reader_that_keeps_cancelling_its_calls_still_catches_up() {
    let mut feed = feed(20, |_, end| Some(end)).await;
    assert_eq!(read_through(&mut feed, 20).await, Vec::from_iter((2..=20).map(|revision| (revision, b'a'))));
}

#[tokio::test]
async fn r26_no_event_is_lost_or_repeated_after_a_short_or_a_declined_page() {
    let span = |from: u64, end: u64| match from {
        _ if (from..end).contains(&15) && end > 16 => Some(16),
        _ if (from..end).contains(&40) && from < 40 => None,
        _ => Some(end),
    };
    let mut feed = feed(55, span).await;
    assert_eq!(read_through(&mut feed, 55).await, Vec::from_iter((2..=55).map(|revision| (revision, b'a'))));
}

#[tokio::test]
async fn r26_pages_that_were_fetched_for_other_keys_are_not_used() {
    let mut feed = feed(110, |_, end| Some(end)).await;
    // The first eight pages come together, and the ninth leaves two in flight.
    assert_eq!(read_through(&mut feed, 85).await.last(), Some(&(92, b'a')));
    feed.select(&selection("b"));
    assert_eq!(read_through(&mut feed, 110).await, Vec::from_iter((93..=110).map(|revision| (revision, b'b'))));
}
