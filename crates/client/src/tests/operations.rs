//! Coalescing of single operations into shared requests.

use super::cluster::{Cluster, LONG};
use crate::{Accepted, Client, ClientError, Executed};
use pbft_message::{Blobs, ClientMessage, Request, RequestRefusal, SequenceNumber, Signed, codec};
use pbft_network::Inbound;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

type Pending = JoinHandle<Result<Executed, ClientError>>;

fn submit(client: &Client, operation: &'static [u8]) -> Pending {
    let client = client.clone();
    tokio::spawn(async move { client.operation(operation).await })
}

fn request(client: &Client, operation: &[u8]) -> JoinHandle<Result<Accepted, ClientError>> {
    let (client, operations) = (client.clone(), vec![operation.to_vec()]);
    tokio::spawn(async move { client.request(operations).await })
}

/// Returns once the driver has processed all earlier commands, by sending a query behind them.
async fn sync_with_driver(cluster: &mut Cluster, client: &Client) {
    let asking = client.clone();
    let query = tokio::spawn(async move { asking.reports(LONG).await });
    while !matches!(cluster.message().await, (3, ClientMessage::Report { .. })) {}
    query.abort();
}

/// The next request whose operations are not in `skip`. This filters out retransmissions.
async fn next(cluster: &mut Cluster, skip: &[&Blobs]) -> Signed<Request> {
    let another = async {
        loop {
            if let (_, ClientMessage::Request(request)) = cluster.message().await
                && !skip.contains(&&request.operations)
            {
                return request;
            }
        }
    };
    timeout(LONG, another).await.expect("another request is sent")
}

fn answer(cluster: &Cluster, request: &Signed<Request>, results: &[&[u8]]) {
    cluster.reply_each(1, request, results);
    cluster.reply_each(2, request, results);
}

async fn result(pending: Pending) -> Vec<u8> {
    let executed = pending.await.unwrap().unwrap();
    assert_eq!(executed.sequence, SequenceNumber(7));
    executed.result.to_vec()
}

#[tokio::test]
async fn operations_are_coalesced_while_a_request_is_in_flight_and_each_gets_its_own_result() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let first = submit(&client, b"a");
    let (_, alone) = cluster.request().await;
    assert_eq!(alone.operations, Blobs::new(&[b"a"]));
    let (second, third) = (submit(&client, b"b"), submit(&client, b"c"));
    sync_with_driver(&mut cluster, &client).await;
    answer(&cluster, &alone, &[b"A"]);
    assert_eq!(result(first).await, b"A");
    let coalesced = next(&mut cluster, &[&alone.operations]).await;
    assert_eq!(coalesced.operations, Blobs::new(&[b"b", b"c"]));
    answer(&cluster, &coalesced, &[b"B", b"C"]);
    assert_eq!((result(second).await, result(third).await), (b"B".to_vec(), b"C".to_vec()));
}

#[tokio::test]
async fn an_operation_does_not_wait_for_plain_requests() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let _unanswered = request(&client, b"1");
    let (_, unanswered) = cluster.request().await;
    let operation = submit(&client, b"a");
    let alone = next(&mut cluster, &[&unanswered.operations]).await;
    assert_eq!(alone.operations, Blobs::new(&[b"a"]));
    answer(&cluster, &alone, &[b"A"]);
    assert_eq!(result(operation).await, b"A");
}

#[tokio::test]
async fn queued_operations_and_requests_take_turns() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let _requests = [request(&client, b"1"), request(&client, b"2"), request(&client, b"3")];
    let mut sent = vec![cluster.request().await.1];
    let turns = [(b"a", Blobs::new(&[b"a"])), (b"b", Blobs::new(&[b"2"])), (b"c", Blobs::new(&[b"b", b"c"]))];
    for (operation, expected) in turns {
        let _operation = submit(&client, operation);
        sync_with_driver(&mut cluster, &client).await;
        answer(&cluster, sent.last().unwrap(), &[b"done"]);
        let before: Vec<_> = sent.iter().map(|request| &request.operations).collect();
        let request = next(&mut cluster, &before).await;
        assert_eq!(request.operations, expected);
        sent.push(request);
    }
}

#[tokio::test]
async fn an_operation_cancelled_before_there_is_a_connection_is_omitted() {
    let (mut cluster, client) = Cluster::start(&[], 256).await;
    let (cancelled, second) = (submit(&client, b"a"), submit(&client, b"b"));
    tokio::task::yield_now().await;
    let refused = client.request(vec![]).await;
    assert!(matches!(refused, Err(ClientError::Refused(_))), "the driver has processed the earlier commands: {refused:?}");
    cancelled.abort();
    assert!(cancelled.await.unwrap_err().is_cancelled());
    cluster.revive();
    let request = loop {
        if let (_, Inbound::Frame { bytes, .. }) = cluster.next_event().await {
            break codec::decode(&bytes).unwrap();
        }
    };
    let ClientMessage::Request(request) = request else { panic!("{request:?}") };
    assert_eq!(request.operations, Blobs::new(&[b"b"]));
    second.abort();
}

#[tokio::test]
async fn the_error_of_an_operation_that_shared_a_request_advises_no_retry() {
    for alive in [&[0, 1, 2, 3][..], &[0, 2]] {
        let (_cluster, client) = Cluster::start_with_timeout(alive, 256, Duration::from_millis(200)).await;
        let error = client.operation(&b"a"[..]).await.unwrap_err();
        let message = error.to_string();
        assert!(message.contains("is unknown; ask for its status") && !message.contains("retry"), "{message}");
    }
}

#[tokio::test]
async fn an_operation_cancelled_before_it_is_sent_is_omitted() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let first = submit(&client, b"a");
    let (_, alone) = cluster.request().await;
    let (cancelled, third) = (submit(&client, b"b"), submit(&client, b"c"));
    sync_with_driver(&mut cluster, &client).await;
    cancelled.abort();
    assert!(cancelled.await.unwrap_err().is_cancelled());
    answer(&cluster, &alone, &[b"A"]);
    assert_eq!(result(first).await, b"A");
    assert_eq!(next(&mut cluster, &[&alone.operations]).await.operations, Blobs::new(&[b"c"]));
    third.abort();
}

#[tokio::test]
async fn operations_of_a_refused_request_are_retried_one_by_one() {
    are_tried_one_by_one_after(RequestRefusal::TooLarge { limit: "results".into(), maximum: 1 }).await;
    are_tried_one_by_one_after(RequestRefusal::ReadOnly).await;
}

async fn are_tried_one_by_one_after(refusal: RequestRefusal) {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let first = submit(&client, b"a");
    let (_, alone) = cluster.request().await;
    let (second, third) = (submit(&client, b"b"), submit(&client, b"c"));
    sync_with_driver(&mut cluster, &client).await;
    answer(&cluster, &alone, &[b"A"]);
    assert_eq!(result(first).await, b"A");
    let coalesced = next(&mut cluster, &[&alone.operations]).await;
    for replica in [0, 3] {
        cluster.refuse(replica, &coalesced, refusal.clone());
    }
    let mut singles = Vec::new();
    while singles.len() < 2 {
        let single = next(&mut cluster, &[&coalesced.operations]).await;
        if single != alone && !singles.contains(&single) {
            singles.push(single);
        }
    }
    singles.sort_by_key(|single| single.timestamp); // they may reach different replicas in either order
    let operations: Vec<_> = singles.iter().map(|single| single.operations.clone()).collect();
    assert_eq!(operations, [Blobs::new(&[b"b"]), Blobs::new(&[b"c"])]);
    singles.iter().zip([b"B", b"C"]).for_each(|(single, result)| answer(&cluster, single, &[result]));
    assert_eq!((result(second).await, result(third).await), (b"B".to_vec(), b"C".to_vec()));
}
