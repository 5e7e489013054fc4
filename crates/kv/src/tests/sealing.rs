//! Tests that a client does not take too few replicas' word that nothing is sealed (R38).

use super::busy::reply;
use super::script::{LONG, start};
use crate::{Error, SealError};
use pbft_message::{Blob, ClientMessage, ReplicaMessage, codec};
use pbft_services::kv::{Command, Interval, Policy, PolicyEdit, Response, ResponseBody, SealedRange, SecretId, StoreError};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[tokio::test]
async fn r38_a_replica_that_hides_the_switch_to_version_5_gets_no_plain_value() {
    let range = SealedRange { keys: Interval::prefix(""), secret: SecretId([1; 16]), contact: "alpha".to_owned() };
    let sealed = Policy::open().edited(&[PolicyEdit::Seal(range)], 1 << 30, 1 << 20).unwrap().sealed;
    let result = codec::encode(&Ok::<_, StoreError>(Response { revision: 1, body: ResponseBody::SealedRanges(sealed) }));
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
