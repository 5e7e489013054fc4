//! Tests that unusable answers do not stop a feed.

use super::script::{LONG, deletion, start};
use crate::Update;
use futures_util::future::{join, join_all};
use pbft_message::{ClientMessage, FetchAnswer, ReplicaMessage, codec};
use pbft_services::kv::{Cursor, Selection, Wait, WatchAnswer, WatchPage, WatchQuestion};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;

/// Returns the key of the first event. `page` gives each replica's answer to a question, and its delay in milliseconds.
async fn first_key(page: impl Fn(u8, &[u8]) -> Option<(u64, Vec<u8>)> + Send + Sync + 'static) -> Vec<u8> {
    let store = start(LONG, move |replica, _, message| {
        let ClientMessage::ServiceQuery { query, question } = message else { return None };
        let (delay, page) = if question.is_empty() { (0, Vec::new()) } else { page(replica, &question)? };
        Some((Duration::from_millis(delay), ReplicaMessage::ServiceAnswer { query, answer: page.into() }))
    });
    let revisions = timeout(LONG, store.await.feed(2).next()).await.expect("the feed starves").unwrap();
    revisions[0].events[0].key.to_vec()
}

#[tokio::test]
async fn r26_a_feed_waits_for_a_slow_replica_after_a_quorum_of_answers_without_agreement() {
    // With the empty lie, f + 1 replicas claim that the store has no events.
    for lie in [deletion(2, "false"), b"no page".to_vec(), Vec::new()] {
        let key = first_key(move |replica, _| match replica {
            0 => Some((0, lie.clone())),
            1 => Some((0, Vec::new())),
            2 => Some((0, deletion(2, "true"))),
            _ => Some((200, deletion(2, "true"))),
        });
        assert_eq!(key.await, b"true");
    }
}

#[tokio::test]
async fn r26_a_feed_asks_a_lagging_replica_again_if_the_last_one_stays_silent() {
    let has_caught_up = AtomicBool::new(false);
    let key = first_key(move |replica, _| match replica {
        0 => Some((0, deletion(2, "false"))),
        1 if !has_caught_up.swap(true, Ordering::Relaxed) => Some((0, Vec::new())),
        1 | 2 => Some((0, deletion(2, "true"))),
        _ => None,
    });
    assert_eq!(key.await, b"true");
}

#[tokio::test]
async fn r26_a_liar_that_answers_first_with_tiny_steps_does_not_stop_a_feed() {
    let key = first_key(|replica, question| {
        let from = WatchQuestion::decode(question)?.from;
        let step = WatchPage { events: Vec::new(), next: Cursor { index: from.index + 1, ..from }, more_through: None };
        match replica {
            0 => Some((0, codec::encode(&WatchAnswer::Page(step)))),
            1 => Some((0, deletion(3, "true"))),
            _ => Some((200, deletion(3, "true"))),
        }
    });
    assert_eq!(key.await, b"true");
}

#[tokio::test]
async fn r26_the_silence_of_waiting_replicas_does_not_confirm_a_compaction() {
    let store = start(LONG, |replica, _, message| {
        let ClientMessage::ServiceQuery { query, question } = message else { return None };
        let answer = match (replica, WatchQuestion::decode(&question)?.wait) {
            (0 | 1, Wait::ForEvent) => WatchAnswer::Compacted { oldest: 5, is_total: true },
            (2 | 3, Wait::ForRevision) => {
                WatchAnswer::Page(WatchPage { events: Vec::new(), next: Cursor::start_of(9), more_through: None })
            }
            _ => return None,
        };
        Some((Duration::ZERO, ReplicaMessage::ServiceAnswer { query, answer: codec::encode(&answer).into() }))
    });
    let mut feed = store.await.resume_feed(Selection::default(), 2, Default::default());
    assert_eq!((feed.step(Wait::ForEvent).await.unwrap(), feed.position()), (Update::Revisions(Vec::new()), 9));
}

#[tokio::test]
async fn r34_a_client_asks_for_a_page_of_events_while_its_lists_wait() {
    let store = start(LONG, |_, _, message| {
        let ClientMessage::Fetch(fetch) = message else { return None };
        let page = ReplicaMessage::Fetched { query: fetch.query, answer: FetchAnswer::Page(b"page".to_vec().into()) };
        (fetch.question[..] == *b"events").then_some((Duration::ZERO, page))
    });
    let client = store.await.client().clone();
    let lists = (0..20).map(|_| join(client.fetch(b"list".to_vec()), client.fetch_ahead(b"list".to_vec())));
    tokio::select! {
        biased;
        _ = join_all(lists) => panic!("no replica has answered the lists"),
        page = timeout(LONG, client.fetch_urgently(b"events".to_vec())) => assert_eq!(page.unwrap().unwrap()[..], *b"page"),
    }
}
