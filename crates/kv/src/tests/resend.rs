//! Tests that a write is sent again unchanged.

use super::script::{LONG, start, switch_to_version_3};
use pbft_message::{Blob, ClientMessage, ReplicaMessage, RequestRefusal, View};
use pbft_services::kv::{Command, Login};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

#[tokio::test]
async fn r08_a_write_keeps_its_bytes_when_the_store_gains_logins_between_two_attempts() {
    let (requests, first) = (Arc::new(Mutex::new(BTreeSet::new())), OnceLock::new());
    let seen = requests.clone();
    let store = start(REQUEST_TIMEOUT, move |_, _, message| {
        let ClientMessage::Request(request) = message else { return None };
        let (client, timestamp) = (request.client, request.timestamp);
        seen.lock().unwrap().insert((timestamp, request.operations.parts()));
        let answer = if first.get_or_init(Instant::now).elapsed() < REQUEST_TIMEOUT * 2 {
            ReplicaMessage::HandOffs { query: 0, hand_offs: vec![switch_to_version_3()] }
        } else {
            ReplicaMessage::Refused { client, timestamp, view: View(0), refusal: RequestRefusal::TooOld }
        };
        Some((Duration::ZERO, answer))
    });
    let store = store.await.with_login(Login { user: "writer".into(), generation: None });
    let command = Command::Compact { revision: 1 };
    assert_eq!(timeout(LONG, store.write_until_answered(&command)).await.unwrap().unwrap(), None);
    assert!(store.has_access_control());
    let operations: Vec<_> = requests.lock().unwrap().iter().map(|(_, operations)| operations.clone()).collect();
    assert_eq!(operations, [[Blob::from(command.encode())]]);
}
