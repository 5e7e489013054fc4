//! Receipts: repeated queries, and the protection of a result from the client's later requests (R27).

use super::cluster::Cluster;
use crate::{Client, Receipt, ReceiptError};
use pbft_message::{Blobs, ClientMessage, Epoch, Request, Signed};
use tokio::task::JoinHandle;

type Pending = JoinHandle<Result<Receipt, ReceiptError>>;

/// Starts a request with a receipt, and replies to it without attestations. Then queues a second request, and returns the
/// repeated query. A window of one request holds only one result, so the second request must not have been sent.
async fn await_repeated_query(cluster: &mut Cluster, client: &Client) -> (Pending, Signed<Request>, u64) {
    let (first, second) = (client.clone(), client.clone());
    let pending = tokio::spawn(async move { first.request_with_receipt(vec![b"first".to_vec()]).await });
    let (_, ClientMessage::Attest { query: first_query, .. }) = cluster.message().await else { panic!("the query comes first") };
    let request = next_request(cluster, b"first").await;
    tokio::spawn(async move { second.request(vec![b"second".to_vec()]).await });
    (0..2).for_each(|replica| cluster.reply(replica, &request, b"done"));
    loop {
        match cluster.message().await.1 {
            ClientMessage::Attest { query, .. } if query != first_query => return (pending, request, query),
            ClientMessage::Request(sent) => assert_eq!(sent, request, "another request would evict the result"),
            _ => {}
        }
    }
}

async fn next_request(cluster: &mut Cluster, operation: &[u8]) -> Signed<Request> {
    loop {
        if let (_, ClientMessage::Request(request)) = cluster.message().await
            && request.operations == Blobs::new(&[operation])
        {
            return request;
        }
    }
}

#[tokio::test]
async fn r27_later_requests_wait_until_the_receipt_is_signed() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let (pending, request, mut query) = await_repeated_query(&mut cluster, &client).await;
    // On a slow machine, the client may ask yet again before the answers arrive.
    let second = loop {
        cluster.attest(0, query, &request, b"a lie");
        (2..4).for_each(|replica| cluster.attest(replica, query, &request, b"done"));
        match cluster.message().await.1 {
            ClientMessage::Attest { query: latest, .. } => query = query.max(latest),
            ClientMessage::Request(sent) if sent != request => break sent,
            _ => {}
        }
    };
    let receipt = pending.await.unwrap().unwrap().verify(cluster.genesis.clone(), Epoch(0)).unwrap();
    assert_eq!((&receipt.request, &receipt.results), (&request, &Blobs::new(&[b"done"])));
    assert_eq!(receipt.signatures.iter().map(|(replica, _)| replica.0).collect::<Vec<_>>(), [2, 3]);
    assert_eq!(second.operations, Blobs::new(&[b"second"]));
}

#[tokio::test]
async fn r27_a_cancelled_receipt_unblocks_later_requests() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let (pending, request, _) = await_repeated_query(&mut cluster, &client).await;
    pending.abort();
    assert!(next_request(&mut cluster, b"second").await.timestamp > request.timestamp);
}

#[tokio::test]
async fn r27_a_receipt_that_nobody_signs_does_not_block_later_requests_until_it_times_out() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let (pending, ..) = await_repeated_query(&mut cluster, &client).await;
    next_request(&mut cluster, b"second").await;
    assert!(!pending.is_finished());
}
