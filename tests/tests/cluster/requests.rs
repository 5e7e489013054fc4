//! Invalid, replayed and rate-limited requests, and the typed errors that their senders receive.

use crate::{OBSERVER, assert_healthy_among, replica, view_changes};
use pbft_client::{Client, ClientError};
use pbft_crypto::SecretKey;
use pbft_message::{
    Authenticator, Blobs, ClientId, ClientMessage, Domain, Parameters, ReplicaMessage, Request, RequestRefusal, Signed, Timestamp,
    codec, sign_request,
};
use pbft_services::kv::{KvResult, Operation, Refusal, Response, StepResult};
use pbft_tests::{Keys, Load, Network, Plan, RawPeer, eventually, frame, get_command, put_command};

pub fn signed(network: &Network, keys: &Keys, timestamp: u64, operations: Vec<Vec<u8>>) -> Signed<Request> {
    signed_in(Authenticator::new(network.genesis.clone()).domain(), keys, &keys.signing, timestamp, operations)
}

fn signed_in(domain: &Domain, keys: &Keys, with: &SecretKey, timestamp: u64, operations: Vec<Vec<u8>>) -> Signed<Request> {
    let client = ClientId(keys.signing.public());
    sign_request(Request { client, timestamp: Timestamp(timestamp), operations: Blobs::new(&operations) }, domain, with)
}

fn put(key: &str) -> Vec<Vec<u8>> {
    vec![put_command(key, "value")]
}

/// The store's revision, which every successful write increases.
async fn revision(client: &Client) -> u64 {
    let read = client.request(vec![get_command("a key")]).await.unwrap();
    Response::decode(&read.results[0]).unwrap().revision
}

async fn refusal(client: &Client, request: Signed<Request>) -> RequestRefusal {
    match client.resend_raw(request).await {
        Err(ClientError::Refused(refusal)) => refusal,
        other => panic!("not refused: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_a_client_over_its_rate_limit_gets_busy_and_is_served_without_a_view_change() {
    let mut plan = Plan::of(4);
    plan.limits.client_requests_per_second = 10;
    let network = Network::started(&plan).await;
    let (client, observer) = (network.client(0), network.client(OBSERVER));
    client.request(put("first")).await.unwrap();
    // A stalled machine can cause a view change, so retry. If the rate limit caused one, every burst would see it.
    eventually("a burst is served without a view change", async || {
        let before = view_changes(&network, &observer).await;
        let mut burst = tokio::task::JoinSet::new();
        for number in 0..40 {
            let client = client.clone();
            burst.spawn(async move { client.request(put(&format!("key {number}"))).await.expect("the client retries after Busy") });
        }
        burst.join_all().await;
        (view_changes(&network, &observer).await == before).then_some(())
    })
    .await;
    eventually("a replica has answered Busy", async || {
        let reports = network.reports(&observer).await;
        reports.values().flat_map(|report| &report.refused).any(|(reason, count)| reason == "Busy" && *count > 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_and_unauthorised_requests_get_typed_errors_and_have_no_effect() {
    let network = Network::started(&Plan::of(4)).await;
    let client = network.client(0);
    let all = async || (client.connected().len() == network.genesis.replica_count()).then_some(());
    eventually("the client is connected to all replicas", all).await;
    client.request(put("a key")).await.unwrap();
    let before = revision(&client).await;

    let keys = network.client_keys(0);
    let domain = *Authenticator::new(network.genesis.clone()).domain();
    let victim = network.client_keys(1);
    let forged = signed_in(&domain, victim, &keys.signing, 1, put("a key"));
    assert_eq!(refusal(&client, forged).await, RequestRefusal::BadSignature);

    // An operator may revoke the client that the log names, so it must be the sender and not the claimed author.
    let sender = format!("reason=\"BadSignature\" from={} ", keys.transport.public());
    eventually("the log names the sender", async || network.log(replica(0)).contains(&sender).then_some(())).await;
    assert!(!network.log(replica(0)).contains(&victim.signing.public().to_string()));

    let elsewhere = Domain { cluster: pbft_crypto::Digest::of("another cluster", &[]), ..domain };
    let foreign = signed_in(&elsewhere, keys, &keys.signing, 2, put("a key"));
    assert_eq!(refusal(&client, foreign).await, RequestRefusal::BadSignature);

    let nobody = Keys::generate().unwrap();
    assert_eq!(refusal(&client, signed(&network, &nobody, 3, put("a key"))).await, RequestRefusal::UnknownClient);

    let empty = signed(&network, keys, 4, vec![]);
    assert_eq!(refusal(&client, empty).await, RequestRefusal::Malformed);

    let many = vec![get_command("a key"); network.genesis.parameters.max_operations + 1];
    let too_large = refusal(&client, signed(&network, keys, 5, many)).await;
    assert!(matches!(&too_large, RequestRefusal::TooLarge { limit, maximum: 1024 } if limit.contains("operations")), "{too_large}");

    assert_eq!(revision(&client).await, before, "refused requests must have no effect");
    for id in network.ids() {
        for reason in ["BadSignature", "UnknownClient", "Malformed", "TooLarge"] {
            network.wait_for_refusal(&client, id, reason, 0).await;
        }
    }
}

/// Signatures are verified in batches. A forgery must not pass with the valid requests, nor make them fail (R20).
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r20_every_replica_refuses_forged_requests_amid_valid_ones_under_load() {
    let network = Network::started(&Plan::of(4)).await;
    let (client, keys) = (network.client(OBSERVER), network.client_keys(OBSERVER));
    eventually("the client is connected to all replicas", async || (client.connected().len() == 4).then_some(())).await;
    let mut load = Load::start(&network, 52);
    load.wait_for_answers(50).await;
    let domain = *Authenticator::new(network.genesis.clone()).domain();
    let request = |timestamp| match timestamp % 16 {
        0 => signed_in(&domain, keys, &network.client_keys(0).signing, timestamp, put("forged")),
        _ => signed(&network, keys, timestamp, vec![get_command("a key")]),
    };
    let mut asked = tokio::task::JoinSet::new();
    for request in (1..=64).map(request).collect::<Vec<_>>() {
        let client = client.clone();
        asked.spawn(async move { (request.timestamp.0, client.resend_raw(request).await) });
    }
    for (timestamp, answer) in asked.join_all().await {
        let is_refused = matches!(answer, Err(ClientError::Refused(RequestRefusal::BadSignature)));
        assert!(if timestamp % 16 == 0 { is_refused } else { answer.is_ok() }, "{timestamp}: {answer:?}");
    }
    for id in network.ids() {
        network.wait_for_refusal(&client, id, "BadSignature", 0).await;
    }
    load.wait_for_answers(50).await;
    assert_healthy_among(&network, &client, load.finish().await, &network.ids()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn r08_a_replayed_request_is_answered_as_before_and_an_old_one_is_too_old() {
    let mut plan = Plan::of(4);
    plan.parameters = Parameters { requests_in_flight: 4, ..Parameters::default() };
    let network = Network::started(&plan).await;
    let client = network.client(0);
    let original = signed(&network, network.client_keys(0), 1_000, put("a key"));
    let first = client.resend_raw(original.clone()).await.unwrap();
    let before = revision(&client).await;
    assert_eq!(client.resend_raw(original.clone()).await.unwrap(), first, "a replay must return the original result");
    assert_eq!(revision(&client).await, before, "a replay must have no effect");

    let other = signed(&network, network.client_keys(0), 1_000, put("another key"));
    assert_eq!(refusal(&client, other).await, RequestRefusal::TimestampReused);

    for _ in 0..4 {
        client.request(put("a key")).await.unwrap();
    }
    let before = revision(&client).await;
    assert_eq!(refusal(&client, original).await, RequestRefusal::TooOld);
    assert_eq!(revision(&client).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn operations_beyond_the_limits_of_the_store_are_refused_by_name() {
    let network = Network::started(&Plan::of(4)).await;
    let client = network.client(0);
    let long_key = Operation::put(vec![b'k'; 5_000], "value").encode();
    let answer = client.request(vec![long_key, Operation::put("a key", "value").encode()]).await.unwrap();
    let results: Vec<KvResult> = answer.results.iter().map(|bytes| KvResult::decode(bytes).unwrap()).collect();
    assert!(matches!(&results[0], KvResult::Error(error) if error.to_string().contains("key")), "{results:?}");
    assert!(matches!(&results[1], KvResult::Step(StepResult::Put { revision: 2, .. })), "{results:?}");

    let answer = client.request(vec![put_command([b'k'; 5_000], "value"), put_command("a key", "value")]).await.unwrap();
    let refusal = Response::decode(&answer.results[0]).unwrap_err();
    assert_eq!(refusal.refusal(), Some(Refusal::KeyLength), "{refusal:?}");
    assert_eq!(Response::decode(&answer.results[1]).unwrap().revision, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_on_a_bare_connection_is_refused_with_its_reason() {
    let network = Network::started(&Plan::of(4)).await;
    network.client(OBSERVER).wait_for_quorum(pbft_tests::MAX_WAIT).await.unwrap();
    let bare = RawPeer::connect(&network.client_keys(0).transport, network.address(replica(1))).await.unwrap();
    let mut votes = bare.send_client_hello(network.genesis.cluster_id()).await;
    let mut frames = bare.accept_vote_lane().await;
    let _hello = frames.next().await;
    let request = signed(&network, &Keys::generate().unwrap(), 7, put("a key"));
    votes.write_all(&frame(&codec::encode(&ClientMessage::Request(request.clone())))).await.unwrap();
    match frames.next_answer().await {
        ReplicaMessage::Refused { client, timestamp, refusal, .. } => {
            assert_eq!((client, timestamp, refusal), (request.client, request.timestamp, RequestRefusal::UnknownClient));
        }
        other => panic!("not a refusal: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_transport_key_is_not_pinned_cannot_connect() {
    let network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    observer.wait_for_quorum(pbft_tests::MAX_WAIT).await.unwrap();
    let stranger = network.client_with(Keys { transport: Keys::generate().unwrap().transport, ..network.client_keys(0).clone() });
    for id in network.ids() {
        network.wait_for_refusal(&observer, id, "unknown_key", 0).await;
    }
    let error = eventually("the client reports the refusal", async || {
        let error = stranger.request_with_timeout(put("a key"), std::time::Duration::from_secs(1)).await.unwrap_err();
        matches!(error, ClientError::NoQuorum { connected: 0, refused: 1.., .. }).then_some(error)
    })
    .await;
    assert!(error.to_string().contains("refuse this client's transport key"), "{error}");
}
