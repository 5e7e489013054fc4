//! Reserved timestamps, which later requests must not make too old (R8).

use super::cluster::Cluster;
use crate::{Answer, ClientError};
use pbft_message::{Blob, Blobs};
use std::time::Duration;

#[tokio::test]
async fn r08_a_reservation_holds_its_place_and_its_call_passes_the_queue() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let reservation = client.reserve_timestamp().await.unwrap();
    let timestamp = reservation.timestamp();
    let hasty = client.with_timeout(Duration::from_millis(50));
    assert!(matches!(hasty.call("overtakes").await, Err(ClientError::NotSent)));
    assert!(matches!(hasty.reserve_timestamp().await, Err(ClientError::NotSent)));

    let replicas = async {
        let (_, request) = cluster.request().await;
        assert_eq!((request.timestamp, &request.operations), (timestamp, &Blobs::new(&[b"reserved"])));
        cluster.reply(0, &request, b"done");
        cluster.reply(1, &request, b"done");
    };
    let (answer, ()) = tokio::join!(client.call_at(timestamp, "reserved"), replicas);
    assert_eq!(answer.unwrap(), Answer::Done(Blob::from(b"done".to_vec())));

    drop(reservation);
    assert!(client.reserve_timestamp().await.unwrap().timestamp() > timestamp);
}

#[tokio::test]
async fn r08_an_operation_that_times_out_behind_a_reservation_is_freed() {
    let (_cluster, client) = Cluster::start(&[0, 1, 2, 3], 1).await;
    let _reservation = client.reserve_timestamp().await.unwrap();
    let hasty = client.with_timeout(Duration::from_millis(50));
    let operation = Blob::from(vec![7; 1000]);
    assert!(matches!(hasty.operation(operation.clone()).await, Err(ClientError::NotSent)));
    assert!(matches!(hasty.reserve_timestamp().await, Err(ClientError::NotSent)));
    assert!(operation.0.is_unique());
}
