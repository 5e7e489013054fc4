//! Tests that the commands of a patient store wait in line while the store is busy.

use super::script::{LONG, start, start_with_store};
use crate::Place;
use pbft_message::{
    Blobs, ClientMessage, Domain, Epoch, Outcome, ReplicaMessage, Reply, Request, SequenceNumber, Signed, View, codec,
};
use pbft_services::kv::{Action, Command, KeyRange, Response, ResponseBody, StoreError};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// A store that is busy until it has run a renewal, which it does at the third attempt.
#[derive(Default)]
struct BusyStore {
    attempts: BTreeMap<Vec<u8>, usize>,
    /// The number of other commands that had been repeated by then.
    repeated_before_renewal: Option<usize>,
}

impl BusyStore {
    fn repeated(&self) -> usize {
        self.attempts.values().filter(|attempts| **attempts > 1).count()
    }

    fn run(&mut self, operation: &[u8]) -> Vec<u8> {
        *self.attempts.entry(operation.to_vec()).or_default() += 1;
        if matches!(Command::decode(operation), Some(Command::Renew { .. })) && self.attempts[operation] == 3 {
            self.repeated_before_renewal = Some(self.repeated() - 1);
        }
        let done = Response { revision: 1, body: ResponseBody::Done };
        codec::encode(&self.repeated_before_renewal.map(|_| done).ok_or(StoreError::Busy))
    }
}

pub fn reply(request: &Signed<Request>, domain: Domain, results: &[Vec<u8>]) -> ReplicaMessage {
    ReplicaMessage::Replies(vec![Reply {
        epoch: Epoch(0),
        view: View(0),
        client: request.client,
        timestamp: request.timestamp,
        request: request.digest(&domain),
        sequence: SequenceNumber(1),
        outcome: Outcome::Executed(Blobs::new(results)),
    }])
}

#[tokio::test]
async fn only_the_deletion_of_a_range_outlasts_the_timeout() {
    let store = start(Duration::from_secs(2), |_, domain, message| {
        let ClientMessage::Request(request) = message else { return None };
        let done = codec::encode(&Ok::<_, StoreError>(Response { revision: 1, body: ResponseBody::Done }));
        Some((Duration::from_secs(3), reply(&request, domain, &vec![done; request.operations.len()])))
    });
    let store = store.await.patient();
    let [range, key] =
        [KeyRange::prefix("a"), KeyRange::key("a")].map(|keys| Command::Action(Action::Delete { keys, previous: false }));
    let (range, key) = tokio::join!(store.execute(&range), store.execute(&key));
    assert!(range.is_ok() && key.is_err(), "{range:?} {key:?}");
}

#[tokio::test]
async fn only_a_few_commands_are_repeated_at_once_and_a_renewal_passes_the_others() {
    let busy = Arc::new(Mutex::new(BusyStore::default()));
    let shared = busy.clone();
    let outcomes = Mutex::new(BTreeMap::new());
    let store = start(LONG, move |_, domain, message| {
        let ClientMessage::Request(request) = message else { return None };
        let run = || Vec::from_iter(request.operations.each().map(|operation| shared.lock().unwrap().run(operation)));
        let results = outcomes.lock().unwrap().entry(request.timestamp).or_insert_with(run).clone();
        Some((Duration::ZERO, reply(&request, domain, &results)))
    });
    let store = store.await.patient();
    let mut waiting = JoinSet::new();
    for revision in 0..20 {
        let store = store.clone();
        waiting.spawn(async move { store.execute(&Command::Compact { revision }).await.is_ok() });
    }
    let all = async {
        while busy.lock().unwrap().repeated() < 8 {
            sleep(Duration::from_millis(10)).await;
        }
        store.execute(&Command::Renew { id: 1, sent: 0 }).await.unwrap();
        waiting.join_all().await
    };
    assert_eq!(timeout(LONG, all).await.unwrap(), [true; 20]);
    assert_eq!(busy.lock().unwrap().repeated_before_renewal, Some(8));
}

#[tokio::test]
async fn r19_a_slow_command_beside_another_callers_call_reports_the_competition() {
    let reported = Arc::new(Notify::new());
    let notifier = reported.clone();
    let store = start_with_store(6, move |_, _, message| {
        let ClientMessage::Request(request) = message else { return None };
        if request.operations.each().any(|operation| Command::decode(operation) == Some(Command::Compete)) {
            notifier.notify_one();
        }
        None
    });
    let store = store.await.with_place(&Place::default());
    store.record_call(&Place::default());
    tokio::select! {
        () = reported.notified() => {}
        result = store.order(&Command::Compact { revision: 1 }) => panic!("no report has come before {result:?}"),
    }
}
