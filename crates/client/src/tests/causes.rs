//! The client finds and names the cause of a failure: a connection limit, another cluster, or its clock.

use super::cluster::{Cluster, LONG, client_keys, genesis, secret, wait_until};
use crate::dial_problems::{MissingLink, describe};
use crate::{Client, ClientConfig, ClientError, ReceiptError};
use pbft_message::{Chain, ClientMessage, Genesis, ReplicaId, ReplicaMessage, RequestRefusal, Timestamp};
use pbft_network::{DialProblem, Route, Settings};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Waits until all four replicas give `problem`, and returns the client's error with its explanation.
async fn refused_with(client: &Client, problem: DialProblem) -> (ClientError, String) {
    let refused = || client.dial_problems().into_values().eq([problem; 4]);
    wait_until("every replica refuses the client", refused).await;
    let error = client.wait_for_quorum(Duration::ZERO).await.unwrap_err();
    let explanation = client.explain(&error).unwrap();
    (error, explanation)
}

#[tokio::test]
async fn the_connection_limit_is_named_and_the_client_waits_for_a_free_connection() {
    let cluster = Cluster::new(genesis(256), &[0, 1, 2, 3]);
    let connect = || cluster.client(secret(200), secret(201), LONG);
    let limit = Settings::new(secret(1), Vec::new()).max_connections_per_client;
    let mut others = Vec::new();
    for _ in 0..limit {
        let other = connect();
        wait_until("a client within the limit connects", || other.connected().len() == 4).await;
        others.push(other);
    }
    let client = connect();
    let (error, explanation) = refused_with(&client, DialProblem::NoRoom).await;
    assert!(error.to_string().contains("connection limit") && !client.is_locked_out(), "{error}");
    assert!(explanation.contains("the connection limit is reached"), "{explanation}");
    others.pop().unwrap().close().await;
    client.wait_for_quorum(LONG).await.unwrap();
}

#[test]
fn a_refusal_is_named_before_a_replica_that_does_not_answer() {
    let link = |problem| MissingLink { route: Route::udp("a:1"), problem: Some(problem), detail: None };
    let links = BTreeMap::from([(ReplicaId(0), link(DialProblem::Unreachable)), (ReplicaId(1), link(DialProblem::Refused))]);
    let text = describe(&links, &Chain::new(genesis(256))).unwrap();
    assert!(text.starts_with("replica 1: this client's transport key is unknown or revoked"), "{text}");
    assert!(text.contains("; replica 0 (a:1 over UDP): no answer"), "{text}");
}

#[tokio::test]
async fn the_genesis_of_another_cluster_is_named() {
    let cluster = Cluster::new(genesis(256), &[0, 1, 2, 3]);
    let mut other_keys = Genesis::clone(&cluster.genesis);
    other_keys.replicas.rotate_left(1);
    for (genesis, problem) in [(genesis(255), DialProblem::Hello), (Arc::new(other_keys), DialProblem::WrongKey)] {
        let [signing, transport] = client_keys();
        let client = Client::connect(ClientConfig::new(genesis, signing, transport, &cluster.addresses)).unwrap();
        let (_, explanation) = refused_with(&client, problem).await;
        assert!(client.is_locked_out() && explanation.contains("is for another cluster"), "{explanation}");
    }
}

#[tokio::test]
async fn r02_later_requests_continue_above_the_floor_and_a_refused_one_is_not_signed_again() {
    const FLOOR: u64 = 1 << 60;
    let (mut cluster, client) = Cluster::start(&[0, 1, 2], 256).await;
    let replicas = async {
        let mut dropped = BTreeSet::new();
        loop {
            match cluster.message().await {
                (at, ClientMessage::Request(request)) if request.timestamp.0 <= FLOOR => {
                    cluster.refuse(at, &request, RequestRefusal::TooOld);
                }
                (at, ClientMessage::Request(request)) => {
                    assert_eq!(request.operations.each().collect::<Vec<_>>(), [b"second"]);
                    cluster.reply(at, &request, b"done");
                }
                // A client at its rate limit loses the first copy of each query (R19).
                (at, ClientMessage::TimestampFloor { query, .. }) if dropped.insert((at, query)) => {}
                (at, ClientMessage::TimestampFloor { query, .. }) => {
                    // Replica 0 lies and replica 1 lags.
                    let floor = Timestamp([u64::MAX, 7, FLOOR][at as usize]);
                    cluster.send(at, &ReplicaMessage::TimestampFloor { query, floor });
                }
                (at, other) => panic!("replica {at} got {other:?}"),
            }
        }
    };
    let requests = async {
        // On a busy machine the answers to one query may come too late.
        let explanation = loop {
            let error = client.operation(b"first".to_vec()).await.unwrap_err();
            assert!(matches!(error, ClientError::Refused(RequestRefusal::TooOld)), "{error:?}");
            if let Some(explanation) = client.explain(&error) {
                break explanation;
            }
        };
        assert!(explanation.contains("ahead of its clock"), "{explanation}");
        client.request(vec![b"second".to_vec()]).await.unwrap().timestamp.0
    };
    let timestamp = tokio::select! { timestamp = requests => timestamp, never = replicas => never };
    assert!((FLOOR + 1..FLOOR + LONG.as_micros() as u64).contains(&timestamp), "{timestamp}");
}

#[tokio::test]
async fn r08_new_operations_are_signed_again_if_another_process_has_taken_their_timestamp() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let replicas = async {
        // For each operation, the timestamps of its requests. The first two are taken.
        let mut timestamps: BTreeMap<Vec<u8>, BTreeSet<Timestamp>> = BTreeMap::new();
        loop {
            let (_, ClientMessage::Request(request)) = cluster.message().await else { continue };
            let operation = request.operations.each().next().unwrap().to_vec();
            let seen = timestamps.entry(operation.clone()).or_default();
            seen.insert(request.timestamp);
            let is_taken = seen.iter().take(2).any(|taken| *taken == request.timestamp);
            for replica in 0..4 {
                match &operation[..] {
                    _ if is_taken => cluster.refuse(replica, &request, RequestRefusal::TimestampReused),
                    // Any other refusal ends the call, and needs no attestations.
                    b"receipt" => cluster.refuse(replica, &request, RequestRefusal::UnknownClient),
                    _ => cluster.reply(replica, &request, b"done"),
                }
            }
        }
    };
    let calls = async {
        assert_eq!(*client.request(vec![b"request".to_vec()]).await.unwrap().results[0], *b"done");
        assert_eq!(*client.operation(b"operation".to_vec()).await.unwrap().result, *b"done");
        let chosen = client.retry(Timestamp(7), vec![b"retry".to_vec()]).await.unwrap_err();
        assert!(matches!(chosen, ClientError::Refused(RequestRefusal::TimestampReused)), "{chosen:?}");
        let third = client.request_with_receipt(vec![b"receipt".to_vec()]).await.unwrap_err();
        assert!(matches!(third, ReceiptError::Request(ClientError::Refused(RequestRefusal::UnknownClient))), "{third:?}");
    };
    tokio::select! { () = calls => {}, never = replicas => never }
}
