//! Tests that a contender creates its key at most once.

use super::script::{LONG, deletion, start};
use crate::{Error, Lease, Lock, Loss};
use pbft_message::{
    Blobs, ClientMessage, Epoch, Outcome, ReplicaMessage, Reply, RequestRefusal, SequenceNumber, Timestamp, View, codec,
};
use pbft_services::kv::{ActionResult, Command, LeaseInfo, RangeResult, Response, ResponseBody, StoreError};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The contender's key.
const KEY: &str = "jobs/1";

/// The replicas' reaction to a request that creates the key.
enum Reaction {
    Ignore,
    TooOld,
    Execute,
}

/// Acquires a lock whose lease is granted at revision 5, while revision 6 deletes `deleted`. `react` gets the number of different
/// requests that have tried to create the key. Returns the token, and that number.
async fn acquire(deleted: &'static str, react: impl Fn(usize) -> Reaction + Send + Sync + 'static) -> (Result<u64, Error>, usize) {
    let creations = Arc::new(Mutex::new(BTreeSet::<Timestamp>::new()));
    let seen = creations.clone();
    let store = start(REQUEST_TIMEOUT, move |_, domain, message| {
        let request = match message {
            ClientMessage::Request(request) => request,
            ClientMessage::ServiceQuery { query, .. } => {
                return Some((Duration::ZERO, ReplicaMessage::ServiceAnswer { query, answer: deletion(6, deleted).into() }));
            }
            _ => return None,
        };
        let (client, timestamp, view) = (request.client, request.timestamp, View(0));
        let (revision, body) = match Command::decode(&request.operations.parts()[0]).unwrap() {
            Command::Grant { .. } => (5, ResponseBody::Lease(LeaseInfo { id: 1, granted_ttl: 600, ttl: 600, keys: Vec::new() })),
            command if command.is_read() => (6, ResponseBody::Actions(vec![ActionResult::Range(RangeResult::default())])),
            Command::Transaction(_) => {
                let mut seen = seen.lock().unwrap();
                seen.insert(timestamp);
                match react(seen.len()) {
                    Reaction::Ignore => return None,
                    Reaction::TooOld => {
                        let refusal = RequestRefusal::TooOld;
                        return Some((Duration::ZERO, ReplicaMessage::Refused { client, timestamp, view, refusal }));
                    }
                    Reaction::Execute => (7, ResponseBody::Actions(vec![ActionResult::Put { revision: 7, previous: None }])),
                }
            }
            _ => return None,
        };
        let outcome = Outcome::Executed(Blobs::new(&[codec::encode(&Ok::<_, StoreError>(Response { revision, body }))]));
        let (request, sequence) = (request.digest(&domain), SequenceNumber(revision));
        let reply = Reply { epoch: Epoch(0), view, client, timestamp, request, sequence, outcome };
        Some((Duration::ZERO, ReplicaMessage::Replies(vec![reply])))
    });
    let store = store.await;
    let acquired = async {
        loop {
            // On a slow machine, the grant may time out.
            if let Ok(lease) = Lease::grant(&store, 600).await {
                return Lock::acquire(lease, "jobs").await.map(|lock| lock.token());
            }
        }
    };
    let token = timeout(LONG, acquired).await.unwrap();
    (token, creations.lock().unwrap().len())
}

#[tokio::test]
async fn r08_a_contender_sends_the_same_request_again_after_an_unknown_outcome() {
    let first = OnceLock::new();
    let is_outage = move || first.get_or_init(Instant::now).elapsed() < REQUEST_TIMEOUT * 2;
    let (token, requests) = acquire("other", move |_| if is_outage() { Reaction::Ignore } else { Reaction::Execute }).await;
    assert_eq!((token.unwrap(), requests), (7, 1));
}

#[tokio::test]
async fn r08_a_forgotten_request_is_replaced_only_if_the_history_shows_that_it_had_no_effect() {
    let react = |requests| if requests == 1 { Reaction::TooOld } else { Reaction::Execute };
    let ((spared, replaced), (evicted, kept)) = tokio::join!(acquire("other", react), acquire(KEY, react));
    assert_eq!((spared.unwrap(), replaced, kept), (7, 2, 1));
    assert!(matches!(evicted, Err(Error::Lost(Loss::Ended))), "{evicted:?}");
}
