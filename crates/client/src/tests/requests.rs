//! Requests: accepted results, refusals and timeouts.

use super::cluster::{Cluster, LONG, client_keys, genesis, secret, wait_until};
use crate::client::INBOUND_CAPACITY;
use crate::{Accepted, Client, ClientConfig, ClientError};
use pbft_message::{
    Blob, Blobs, ClientId, Domain, Epoch, Request, RequestRefusal, SequenceNumber, Signed, Timestamp, sign_request,
};
use pbft_network::Inbound;
use std::future::ready;
use std::pin::pin;
use std::time::Duration;
use tokio::task::JoinHandle;

const SHORT: Duration = Duration::from_millis(200);

type Pending = JoinHandle<Result<Accepted, ClientError>>;

fn put() -> Vec<Vec<u8>> {
    vec![b"put".to_vec()]
}

fn request(client: &Client) -> Pending {
    let client = client.clone();
    tokio::spawn(async move { client.request(put()).await })
}

/// Waits until every replica has received `request` twice. Replica `first` has already received it once.
async fn expect_sent_twice(cluster: &mut Cluster, first: u32, request: &Signed<Request>) {
    cluster.expect_copies(request, [0, 1, 2, 3].map(|replica| if replica == first { 1 } else { 2 })).await;
}

/// Sends `reply` from both replicas, and asserts that the client accepts it.
async fn complete(cluster: &Cluster, replicas: [u32; 2], request: &Signed<Request>, pending: Pending, reply: &[u8]) {
    for replica in replicas {
        cluster.reply(replica, request, reply);
    }
    let accepted = pending.await.unwrap().unwrap();
    assert_eq!(accepted.sequence, SequenceNumber(7));
    assert_eq!(accepted.results, [Blob::from(reply)]);
}

/// The next request with another timestamp. This filters out retransmissions.
async fn next_request_except(cluster: &mut Cluster, timestamp: Timestamp) -> Signed<Request> {
    loop {
        let (_, request) = cluster.request().await;
        if request.timestamp != timestamp {
            return request;
        }
    }
}

#[tokio::test]
async fn r02_weak_quorum_matching_replies_are_accepted() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending = request(&client);
    let (_, request) = cluster.request().await;
    assert_eq!(request.client, client.id());
    assert_eq!(request.operations, Blobs::new(&[b"put"]));
    complete(&cluster, [1, 2], &request, pending, b"done").await;
}

#[tokio::test]
async fn r02_a_lying_primary_is_outvoted() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending = request(&client);
    let (one, request) = cluster.request().await;
    for _ in 0..3 {
        cluster.reply(0, &request, b"lie");
    }
    expect_sent_twice(&mut cluster, one, &request).await; // without a result, the client retransmits to all replicas
    complete(&cluster, [3, 1], &request, pending, b"truth").await;
}

#[tokio::test]
async fn r02_a_dead_replica_is_no_problem_even_if_it_is_the_primary() {
    let (mut cluster, client) = Cluster::start(&[1, 2, 3], 256).await;
    client.wait_for_quorum(LONG).await.unwrap();
    let pending = request(&client);
    let (_, request) = cluster.request().await;
    complete(&cluster, [1, 3], &request, pending, b"done").await;
}

#[tokio::test]
async fn r02_a_timeout_names_the_timestamp_and_a_retry_sends_the_same_request() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let error = client.request_with_timeout(put(), SHORT).await.unwrap_err();
    let (one, request) = cluster.request().await;
    let ClientError::OutcomeUnknown { timestamp } = error else { panic!("{error:?}") };
    assert_eq!(timestamp, request.timestamp);
    assert!(error.to_string().contains(&timestamp.to_string()));

    let retry = tokio::spawn({
        let client = client.clone();
        async move { client.retry(timestamp, put()).await }
    });
    expect_sent_twice(&mut cluster, one, &request).await; // the retry is identical and goes to all replicas
    complete(&cluster, [2, 0], &request, retry, b"done").await;
}

#[tokio::test]
async fn r02_a_hundred_requests_are_in_flight_at_once_and_complete_in_any_order() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending: Vec<_> = (0_u32..100)
        .map(|number| {
            let client = client.clone();
            tokio::spawn(async move { (number, client.request(vec![number.to_le_bytes().to_vec()]).await) })
        })
        .collect();
    let mut requests = std::collections::BTreeMap::new();
    while requests.len() < 100 {
        let (_, request) = cluster.request().await; // may be a retransmission
        requests.insert(request.timestamp, request);
    }
    for request in requests.values().rev() {
        cluster.reply(1, request, request.operations.each().next().unwrap());
        cluster.reply(2, request, request.operations.each().next().unwrap());
    }
    for pending in pending {
        let (number, accepted) = pending.await.unwrap();
        assert_eq!(accepted.unwrap().results, [Blob::from(&number.to_le_bytes()[..])], "each request gets its own result");
    }
}

#[tokio::test]
async fn r02_a_retry_that_is_not_sent_leaves_the_outcome_unknown() {
    let (_cluster, client) = Cluster::start_with_timeout(&[0, 1, 2, 3], 1, SHORT).await;
    let error = tokio::select! {
        biased;
        other = client.request_with_timeout(put(), LONG) => panic!("{other:?}"),
        retry = client.retry(Timestamp(5), put()) => retry.unwrap_err(),
    };
    assert!(matches!(error, ClientError::OutcomeUnknown { timestamp: Timestamp(5) }), "{error:?}");

    let (_cluster, client) = Cluster::start_with_timeout(&[], 256, SHORT).await;
    let error = client.retry(Timestamp(5), put()).await.unwrap_err();
    assert!(matches!(error, ClientError::NoQuorum { timestamp: Some(Timestamp(5)), connected: 0, .. }), "{error:?}");
}

#[tokio::test]
async fn r08_a_request_beyond_the_in_flight_limit_waits_or_is_never_sent() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let first = request(&client);
    let (_, first_request) = cluster.request().await;
    let second = client.request_with_timeout(put(), SHORT).await;
    assert!(matches!(second, Err(ClientError::NotSent)), "{second:?}");

    let third = request(&client);
    complete(&cluster, [0, 1], &first_request, first, b"first").await;
    let third_request = next_request_except(&mut cluster, first_request.timestamp).await;
    complete(&cluster, [0, 1], &third_request, third, b"third").await;
}

#[tokio::test]
async fn r08_a_request_that_timed_out_frees_its_slot() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let first = client.request_with_timeout(put(), SHORT).await;
    let Err(ClientError::OutcomeUnknown { timestamp }) = first else { panic!("{first:?}") };
    let second = request(&client);
    let second_request = next_request_except(&mut cluster, timestamp).await;
    complete(&cluster, [0, 1], &second_request, second, b"second").await;
}

#[tokio::test]
async fn r02_a_refusal_by_weak_quorum_is_a_typed_error() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let domain = Domain { cluster: cluster.genesis.cluster_id(), epoch: Epoch(0) };
    let stranger = ClientId(secret(100).public());
    let body = Request { client: stranger, timestamp: Timestamp(5), operations: Blobs::new(&[b"put"]) };
    let request = sign_request(body, &domain, &secret(100));
    let pending = tokio::spawn({
        let (client, request) = (client.clone(), request.clone());
        async move { client.resend_raw(request).await }
    });
    cluster.expect_copies(&request, [1; 4]).await;
    cluster.refuse(0, &request, RequestRefusal::UnknownClient);
    cluster.refuse(3, &request, RequestRefusal::UnknownClient);
    let error = pending.await.unwrap().unwrap_err();
    assert!(matches!(error, ClientError::Refused(RequestRefusal::UnknownClient)), "{error:?}");
    assert_eq!(error.name(), "UnknownClient");
}

#[tokio::test]
async fn r02_a_request_beyond_a_limit_is_refused_before_it_is_sent() {
    let (_cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let error = client.request(vec![vec![]; 1025]).await.unwrap_err();
    assert!(matches!(&error, ClientError::Refused(RequestRefusal::TooLarge { maximum: 1024, .. })), "{error:?}");
}

#[tokio::test]
async fn too_few_connections_are_named_in_the_error() {
    let (mut cluster, client) = Cluster::start(&[0, 2], 256).await;
    let error = client.wait_for_quorum(SHORT).await.unwrap_err();
    assert!(matches!(error, ClientError::NoQuorum { timestamp: None, connected: 2, quorum: 3, refused: 0 }), "{error:?}");
    let error = client.request_with_timeout(put(), SHORT).await.unwrap_err();
    let (_, request) = cluster.request().await;
    let ClientError::NoQuorum { timestamp: Some(timestamp), connected: 2, quorum: 3, .. } = error else { panic!("{error:?}") };
    assert_eq!(timestamp, request.timestamp);
    assert!(error.to_string().contains("2 replicas are connected, 3 are needed"), "{error}");
}

#[tokio::test]
async fn an_unknown_transport_key_is_refused_and_named_in_the_error() {
    let cluster = Cluster::new(genesis(256), &[0, 1, 2, 3]);
    let [signing, _] = client_keys();
    let client = cluster.client(signing, secret(101), LONG);
    // The wait may time out before the first refusal arrives, so repeat it.
    let refused = async {
        loop {
            let error = client.wait_for_quorum(SHORT).await.unwrap_err();
            if let ClientError::NoQuorum { connected: 0, refused: 1.., .. } = error {
                return error;
            }
        }
    };
    let error = tokio::time::timeout(LONG, refused).await.expect("the replicas refuse the key");
    assert!(error.to_string().contains("replicas refuse this client's transport key"), "{error}");
}

#[tokio::test]
async fn a_client_refused_by_a_quorum_fails_before_its_timeout() {
    let cluster = Cluster::new(genesis(256), &[0, 1, 3]);
    let [signing, _] = client_keys();
    let client = cluster.client(signing, secret(101), LONG);
    let (id, very_long) = (client.id(), LONG * 100);
    let errors = async {
        let ordered = client.request_with_timeout(put(), very_long).await.unwrap_err();
        [
            ordered,
            client.request_state(id, Timestamp(5), very_long).await.unwrap_err(),
            client.wait_for_quorum(very_long).await.unwrap_err(),
        ]
    };
    for error in tokio::time::timeout(LONG, errors).await.expect("the calls fail early") {
        assert!(matches!(error, ClientError::NoQuorum { timestamp: None, connected: 0, quorum: 3, refused: 3 }), "{error:?}");
    }
}

#[tokio::test]
async fn only_a_request_that_may_have_been_sent_has_a_timestamp_in_its_error() {
    let (_cluster, client) = Cluster::start(&[], 256).await;
    let error = client.request_with_timeout(put(), SHORT).await.unwrap_err();
    assert!(matches!(error, ClientError::NoQuorum { timestamp: None, connected: 0, .. }), "{error:?}");

    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    // Poll once to submit the request. Its timeout then cannot be observed before the replicas are gone.
    let mut pending = pin!(client.request_with_timeout(put(), SHORT * 10));
    tokio::select! {
        biased;
        result = &mut pending => panic!("{result:?}"),
        () = ready(()) => {}
    }
    let (_, request) = cluster.request().await;
    cluster.stop().await;
    wait_until("the client disconnects", || client.connected().is_empty()).await;
    let error = pending.await.unwrap_err();
    // A new dial may be refused, by a replica that is still closing or by another test's that has taken its port.
    let ClientError::NoQuorum { timestamp, connected: 0, .. } = error else { panic!("{error:?}") };
    assert_eq!(timestamp, Some(request.timestamp));
}

#[tokio::test]
async fn r20_a_malformed_frame_closes_only_its_connection() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending = request(&client);
    let (_, request) = cluster.request().await;
    cluster.send_bytes(3, vec![0xff; 40]);
    loop {
        match cluster.next_event().await {
            (3, Inbound::Down { reason, .. }) => break assert!(reason.contains("malformed encoding"), "{reason}"),
            (_, Inbound::Frame { .. }) => {} // a retry
            (at, other) => panic!("replica {at} received {other:?}"),
        }
    }
    complete(&cluster, [1, 2], &request, pending, b"done").await;
    while !matches!(cluster.next_event().await, (3, Inbound::Up { .. })) {}
}

#[tokio::test]
async fn a_closed_client_returns_closed() {
    let (_cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let other = client.clone();
    client.close().await;
    assert!(matches!(other.request(put()).await, Err(ClientError::Closed)));
    assert!(matches!(other.wait_for_quorum(LONG).await, Err(ClientError::Closed)));
    assert_eq!(other.connected(), [].into());
    assert_eq!(other.evidence(LONG).await, []);
}

#[test]
fn r19_frames_queued_by_a_byzantine_replica_take_less_than_a_gib() {
    let [signing, transport] = client_keys();
    let largest = ClientConfig::new(genesis(256), signing, transport, [""; 0]).network(&genesis(256)).replicas.max_frame;
    let waiting = 2 * INBOUND_CAPACITY as u64; // the driver holds one channel's worth while the channel refills
    assert!(waiting * u64::from(largest) < 1 << 30);
}

#[tokio::test]
async fn an_address_for_each_replica_is_needed() {
    let [signing, transport] = client_keys();
    let config = ClientConfig::new(genesis(256), signing, transport, [""; 0]);
    let error = Client::connect(config).err().expect("refused");
    assert!(matches!(error, ClientError::AddressCount { found: 0, expected: 4 }), "{error:?}");
}

#[tokio::test]
async fn r02_after_one_timeout_requests_no_longer_wait_for_a_primary_that_never_connects() {
    let (mut cluster, client) = Cluster::start(&[1, 2, 3], 256).await;
    let pending = request(&client);
    let (replica, first) = cluster.request().await;
    while cluster.request().await.0 != replica {}
    complete(&cluster, [1, 2], &first, pending, b"done").await;
    // A retry is always broadcast at once, so it would overtake a request that waits for its timeout.
    let retried = Timestamp(u64::MAX / 4);
    tokio::spawn(async move { tokio::join!(biased; client.request(put()), client.retry(retried, put())) });
    assert!(next_request_except(&mut cluster, first.timestamp).await.timestamp < retried);
}
