//! Tests how a client learns of the sealed ranges (R38).

use super::busy::reply;
use super::script::{LONG, start};
use crate::{Error, SealError, Secret, Watch};
use futures_util::future::try_join_all;
use pbft_message::{Blob, ClientMessage, ReplicaMessage, codec};
use pbft_services::kv::{
    Action, Command, Cursor, Denial, Entry, Event, Interval, KeyRange, PlacedEvent, Policy, PolicyEdit, Put, Response,
    ResponseBody, SEALING_OVERHEAD, SealedFormat, SealedRange, SecretId, StoreError, WatchAnswer, WatchPage,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn encoded(body: ResponseBody) -> Vec<u8> {
    codec::encode(&Ok::<_, StoreError>(Response { revision: 1, body }))
}

/// The result that says that all keys are sealed with `secret`.
fn all_sealed_with(secret: SecretId) -> Vec<u8> {
    let range = SealedRange { keys: Interval::prefix(""), secret, contact: "alpha".to_owned() };
    encoded(ResponseBody::SealedRanges(Policy::open().edited(&[PolicyEdit::Seal(range)], 1 << 30, 1 << 20).unwrap().sealed))
}

#[tokio::test]
async fn r38_a_replica_that_hides_the_switch_to_version_5_gets_no_plain_value() {
    let result = all_sealed_with(SecretId([1; 16]));
    let operations = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = operations.clone();
    let store = start(LONG, move |replica, domain, message| match message {
        ClientMessage::HandOffs { query, .. } if replica == 0 => {
            Some((Duration::ZERO, ReplicaMessage::HandOffs { query, hand_offs: Vec::new() }))
        }
        ClientMessage::Request(request) => {
            seen.lock().unwrap().extend(request.operations.parts());
            Some((Duration::ZERO, reply(&request, domain, std::slice::from_ref(&result))))
        }
        _ => None,
    });
    let refusal = store.await.put("key", "value").await;
    assert!(matches!(refusal, Err(Error::Seal(SealError::NoSecret { .. }))), "{refusal:?}");
    assert_eq!(*operations.lock().unwrap(), BTreeSet::from([Blob::from(Command::SealedRanges.encode())]));
}

#[tokio::test]
async fn r38_concurrent_writes_share_one_question_about_the_sealed_ranges() {
    let questions = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = questions.clone();
    let store = start(LONG, move |_, _, message| {
        let ClientMessage::HandOffs { query, .. } = message else { return None };
        seen.lock().unwrap().insert(query);
        Some((Duration::ZERO, ReplicaMessage::HandOffs { query, hand_offs: Vec::new() }))
    });
    let store = store.await;
    let answers = try_join_all((0..50).map(|_| store.sealed_ranges())).await.unwrap();
    assert!(answers.iter().all(|ranges| ranges.all().is_empty()));
    // The renewal in the background may have asked too.
    assert!(questions.lock().unwrap().len() < 25, "{questions:?}");
}

#[tokio::test]
async fn r38_a_write_that_outlasts_outages_is_sealed_again_after_a_rotation() {
    let secrets = [(); 2].map(|()| Secret::generate().unwrap());
    let [old, new] = [secrets[0].id(), secrets[1].id()];
    // The secret of each put, by its timestamp. The rotation comes with the first one.
    let puts = Arc::new(Mutex::new(BTreeMap::new()));
    let seen = puts.clone();
    let store = start(LONG, move |_, domain, message| {
        let ClientMessage::Request(request) = message else { return None };
        let mut puts = seen.lock().unwrap();
        let result = match Command::decode(&request.operations.parts()[0]).unwrap() {
            Command::Action(Action::Put(put)) => {
                let secret = SecretId::of_value(&put.value.unwrap());
                puts.insert(request.timestamp, secret);
                let refusal = codec::encode(&Err::<Response, _>(StoreError::Denied(Denial::Sealed)));
                if secret == Some(new) { encoded(ResponseBody::Actions(Vec::new())) } else { refusal }
            }
            _ if puts.keys().any(|timestamp| *timestamp < request.timestamp) => all_sealed_with(new),
            _ => all_sealed_with(old),
        };
        Some((Duration::ZERO, reply(&request, domain, &[result])))
    });
    let store = store.await;
    secrets.into_iter().for_each(|secret| store.add_secret(secret));
    let response = store.write_until_answered(&Put::new("key", "value").into()).await.unwrap();
    assert_eq!(response.unwrap().body, ResponseBody::Actions(Vec::new()));
    assert_eq!(Vec::from_iter(puts.lock().unwrap().values().copied()), [Some(old), Some(new)]);
}

#[tokio::test]
async fn r38_a_watch_returns_the_revisions_that_have_arrived_up_to_a_value_that_does_not_open() {
    let secret = SecretId([1; 16]);
    let sealed = [SealedFormat::V1.marker().as_slice(), &secret.0, &[0; SEALING_OVERHEAD]].concat();
    let put = |revision: u64| {
        let key = Blob::from(b"key".to_vec());
        let value = if revision == 5 { sealed.clone() } else { Vec::new() };
        let entry =
            Entry { key: key.clone(), value: value.into(), create_revision: 2, mod_revision: revision, version: 1, lease: 0 };
        PlacedEvent { index: 0, event: Event { revision, key, entry: Some(entry), previous: None, ends_revision: false } }
    };
    let page = WatchPage { events: (2..=6).map(put).collect(), next: Cursor::start_of(7), more_through: None };
    let answer = codec::encode(&WatchAnswer::Page(page));
    let result = all_sealed_with(secret);
    let store = start(LONG, move |replica, domain, message| match message {
        ClientMessage::ServiceQuery { query, .. } => {
            Some((Duration::ZERO, ReplicaMessage::ServiceAnswer { query, answer: answer.clone().into() }))
        }
        ClientMessage::HandOffs { query, .. } if replica == 0 => {
            Some((Duration::ZERO, ReplicaMessage::HandOffs { query, hand_offs: Vec::new() }))
        }
        ClientMessage::Request(request) => Some((Duration::ZERO, reply(&request, domain, std::slice::from_ref(&result)))),
        _ => None,
    });
    let store = store.await;
    // With the ranges known, the value fails without waiting.
    store.sealed_ranges().await.unwrap();
    let mut watch = Watch::new(&store, KeyRange::key("key"), 2);
    assert!(watch.next_arrived().is_none());
    assert_eq!(watch.next().await.unwrap().revision, 2);
    let arrived = std::iter::from_fn(|| watch.next_arrived()).map(|arrived| arrived.revision);
    assert_eq!(Vec::from_iter(arrived), [3, 4]);
    assert_eq!(watch.position(), 5);
    let failure = watch.next().await;
    assert!(matches!(failure, Err(Error::Seal(SealError::NoSecret { .. }))), "{failure:?}");
}
