//! Queries about another client's requests, which only a bare connection can send (R28).

use crate::start::run_to_exit;
use crate::{OBSERVER, replica};
use pbft_message::{ClientId, ClientMessage, ReplicaMessage, codec};
use pbft_tests::{MAX_WAIT, Network, Plan, RawPeer, frame, pbft, put_command};

#[tokio::test(flavor = "multi_thread")]
async fn r28_under_a_policy_a_client_gets_only_its_own_attestations_and_timestamp_floor() {
    let network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    observer.wait_for_quorum(MAX_WAIT).await.unwrap();
    let mut create = pbft();
    create.args(["account", "create", "alpha", "--timeout", "60s", "--home"]).arg(network.operator_home());
    assert_eq!(run_to_exit(create).await.0, 0);
    let mut queries = Vec::new();
    // A replica answers each kind in order, so an answer about the other client would come first.
    for query in [1, 0] {
        let (sender, client) = (network.client(query as usize), ClientId(network.client_keys(query as usize).signing.public()));
        let timestamp = sender.request(vec![put_command("key", "value")]).await.unwrap().timestamp;
        queries.extend([ClientMessage::Attest { query, client, timestamp }, ClientMessage::TimestampFloor { query, client }]);
    }
    network.wait_for_agreement(&observer, &network.ids()).await;

    let bare = RawPeer::connect(&network.client_keys(0).transport, network.address(replica(1))).await.unwrap();
    let mut lane = bare.send_client_hello(network.genesis.cluster_id()).await;
    let mut frames = bare.accept_vote_lane().await;
    let _hello = frames.next().await;
    for query in &queries {
        lane.write_all(&frame(&codec::encode(query))).await.unwrap();
    }
    for _ in 0..2 {
        let answer = frames.next_answer().await;
        assert!(
            matches!(answer, ReplicaMessage::Attestation { query: 0, .. } | ReplicaMessage::TimestampFloor { query: 0, .. }),
            "{answer:?}"
        );
    }
}
