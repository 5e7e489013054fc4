//! Coalescing of single operations into shared requests.

use super::cluster::{Cluster, LONG};
use crate::{Accepted, Answer, Client, ClientError, Executed};
use pbft_message::call::{RESULT_TOO_LARGE, refusal};
use pbft_message::{
    Blobs, ClientMessage, Parameters, ReplicaMessage, Request, RequestRefusal, SequenceNumber, Signed, TimeoutReport, Timestamp,
    codec,
};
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
    while !matches!(cluster.query().await, (3, ClientMessage::Report { .. })) {}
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
async fn a_call_is_sent_again_only_if_its_result_did_not_fit() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let call = tokio::spawn(async move { client.call("list").await });
    let (_, first) = cluster.request().await;
    answer(&cluster, &first, &[&refusal(RESULT_TOO_LARGE)]);
    let mut second = first.clone();
    while second.timestamp == first.timestamp {
        second = next(&mut cluster, &[]).await;
    }
    assert_eq!(second.operations, Blobs::new(&[b"list"]));
    answer(&cluster, &second, &[&refusal("no")]);
    assert_eq!(call.await.unwrap().unwrap(), Answer::Refused("no".to_owned()));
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

/// Submits `second` as soon as `first` has its result.
fn submit_in_turn(client: &Client, first: &'static [u8], second: &'static [u8]) -> Pending {
    let client = client.clone();
    tokio::spawn(async move {
        client.operation(first).await?;
        client.operation(second).await
    })
}

#[tokio::test]
async fn a_lone_caller_that_submits_again_after_its_result_joins_an_operation_that_has_waited() {
    // With a window of one request, an operation waits however slow the links look.
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let _repeating = submit_in_turn(&client, b"a", b"c");
    let (_, first) = cluster.request().await;
    let _waiting = submit(&client, b"b");
    sync_with_driver(&mut cluster, &client).await;
    answer(&cluster, &first, &[b""]);
    assert_eq!(next(&mut cluster, &[&first.operations]).await.operations, Blobs::new(&[b"b", b"c"]));
}

// Only this scheduler runs a woken task ahead of the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn callers_that_submit_again_after_their_results_join_the_operations_that_have_waited() {
    // With a window of one request, an operation waits however slow the links look.
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let _first = submit(&client, b"first");
    let (_, first) = cluster.request().await;
    let _repeating = [submit_in_turn(&client, b"a", b"c"), submit_in_turn(&client, b"b", b"d")];
    sync_with_driver(&mut cluster, &client).await;
    answer(&cluster, &first, &[b""]);
    let second = next(&mut cluster, &[&first.operations]).await;
    let _waiting = submit(&client, b"e");
    sync_with_driver(&mut cluster, &client).await;
    answer(&cluster, &second, &[b"", b""]);
    let third = next(&mut cluster, &[&first.operations, &second.operations]).await;
    let mut operations: Vec<&[u8]> = third.operations.each().collect();
    operations.sort();
    assert_eq!(operations, [b"c", b"d", b"e"]);
}

#[tokio::test]
async fn an_operation_does_not_wait_for_the_answer_before_it_if_the_replicas_have_slow_disks() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let _first = submit(&client, b"a");
    let (_, first) = cluster.request().await;
    let second = submit(&client, b"b");
    let query = loop {
        if let (_, ClientMessage::Timeout { query }) = cluster.message().await {
            break query;
        }
    };
    // These two also answer, so their reports arrive before the result.
    for replica in [1, 2] {
        let report = TimeoutReport { sync_time: 700, ..TimeoutReport::default() };
        cluster.send(replica, &ReplicaMessage::Timeout { query, report });
    }
    answer(&cluster, &first, &[b"A"]);
    // On a busy machine the links look slow, so the second request may leave before the reports arrive.
    let early = next(&mut cluster, &[&first.operations]).await;
    answer(&cluster, &early, &[b"B"]);
    assert_eq!(result(second).await, b"B");

    let third = submit(&client, b"c");
    let unanswered = next(&mut cluster, &[&first.operations, &early.operations]).await;
    let _fourth = submit(&client, b"d");
    let paced = next(&mut cluster, &[&first.operations, &early.operations, &unanswered.operations]).await;
    assert_eq!(paced.operations, Blobs::new(&[b"d"]));
    answer(&cluster, &unanswered, &[b"C"]);
    assert_eq!(result(third).await, b"C");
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
    // Allow one request in flight. A busy machine looks like a slow link, on which operations do not wait for the first answer.
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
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

/// A cluster and its client, with the operations `b` and `c` in flight in one request.
async fn with_coalesced_request() -> (Cluster, Client, [Signed<Request>; 2], [Pending; 2]) {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let first = submit(&client, b"a");
    let (_, alone) = cluster.request().await;
    let pending = [submit(&client, b"b"), submit(&client, b"c")];
    sync_with_driver(&mut cluster, &client).await;
    answer(&cluster, &alone, &[b"A"]);
    assert_eq!(result(first).await, b"A");
    let coalesced = next(&mut cluster, &[&alone.operations]).await;
    (cluster, client, [alone, coalesced], pending)
}

fn too_many_operations() -> RequestRefusal {
    RequestRefusal::TooLarge { limit: "the number of operations in a request".into(), maximum: 1 }
}

#[tokio::test]
async fn r02_a_lagging_replica_and_a_liar_cannot_refuse_a_request_that_is_within_the_limits() {
    let (cluster, _client, [_, coalesced], [second, third]) = with_coalesced_request().await;
    // Each reply follows its replica's refusal on one stream, so the client has both refusals before it has both replies.
    for replica in [1, 2] {
        cluster.refuse(replica, &coalesced, too_many_operations());
    }
    answer(&cluster, &coalesced, &[b"B", b"C"]);
    assert_eq!((result(second).await, result(third).await), (b"B".to_vec(), b"C".to_vec()));
}

#[tokio::test]
async fn r02_operations_that_were_sent_before_a_limit_was_lowered_are_not_signed_again() {
    let (mut cluster, client, [alone, coalesced], pending) = with_coalesced_request().await;
    cluster.change_parameters(&client, Parameters { max_operations: 1, ..Parameters::default() }).await;
    for replica in [0, 3] {
        cluster.refuse(replica, &coalesced, too_many_operations());
    }
    for operation in pending {
        let error = timeout(LONG, operation).await.unwrap().unwrap().unwrap_err();
        assert!(matches!(error, ClientError::OutcomeUnknown { timestamp } if timestamp == coalesced.timestamp), "{error:?}");
    }
    let _later = submit(&client, b"d");
    assert_eq!(next(&mut cluster, &[&alone.operations, &coalesced.operations]).await.operations, Blobs::new(&[b"d"]));
}

#[tokio::test]
async fn r02_a_retry_that_exceeds_a_lowered_limit_is_sent_and_a_new_request_is_not() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    cluster.change_parameters(&client, Parameters { max_operations: 1, ..Parameters::default() }).await;
    let operations = || vec![b"b".to_vec(), b"c".to_vec()];
    let refused = client.request(operations()).await;
    assert!(matches!(&refused, Err(ClientError::Refused(refusal)) if *refusal == too_many_operations()), "{refused:?}");
    let retry = |timestamp| {
        let client = client.clone();
        tokio::spawn(async move { client.retry(Timestamp(timestamp), operations()).await })
    };
    let executed = retry(5);
    let request = next(&mut cluster, &[]).await;
    answer(&cluster, &request, &[b"B", b"C"]);
    assert_eq!(executed.await.unwrap().unwrap().results, [b"B"[..].into(), b"C"[..].into()]);
    let unknown = retry(6);
    let request = loop {
        let request = next(&mut cluster, &[]).await;
        if request.timestamp == Timestamp(6) {
            break request;
        }
    };
    [0, 3].into_iter().for_each(|replica| cluster.refuse(replica, &request, too_many_operations()));
    assert!(matches!(unknown.await.unwrap(), Err(ClientError::OutcomeUnknown { timestamp: Timestamp(6) })));
}

#[tokio::test]
async fn operations_that_a_read_only_client_sent_together_are_retried_one_by_one() {
    let (mut cluster, _client, [alone, coalesced], [second, third]) = with_coalesced_request().await;
    for replica in [0, 3] {
        cluster.refuse(replica, &coalesced, RequestRefusal::ReadOnly);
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
