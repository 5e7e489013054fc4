//! Replicas that are paused with SIGSTOP and later resumed.

use crate::{assert_healthy, highest_view, replica, start_under_load, wait_for_view_above};
use pbft_client::Client;
use pbft_services::kv::{Action, Command, Condition, KeyRange, Operand, Put, Relation, Transaction};
use pbft_tests::Plan;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_paused_backup_does_not_block_the_cluster_and_catches_up() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 21, 50).await;
    network.pause(replica(3));
    load.wait_for_answers(300).await;
    network.resume(replica(3));
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_paused_primary_is_replaced_and_comes_back_as_a_backup() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 22, 50).await;
    let view = highest_view(&network, &observer).await;
    let primary = network.genesis.primary(view);
    network.pause(primary);
    load.wait_for_answers(200).await;
    network.resume(primary);
    wait_for_view_above(&network, &observer, primary, view).await;
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

/// A client that is not part of the load.
const FILLER: usize = 3;

/// Sends 512 MiB, far more than a replica may queue for a peer. Every comparison fails, so the state does not change.
async fn fill(client: Client) {
    for number in 0_u64..8192 {
        let value = number.to_le_bytes().repeat(8 << 10);
        let exists = Condition { keys: KeyRange::key("filling"), relation: Relation::Greater, operand: Operand::Version(0) };
        let success = vec![Action::Put(Put::new("filling", value))];
        let swap = Command::Transaction(vec![Transaction { conditions: vec![exists], success, failure: Vec::new() }]);
        client.request(vec![swap.encode()]).await.unwrap();
    }
}

/// The queue for a peer that reads nothing stays bounded (R19), and no replica waits for that peer.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "sends 512 MiB"]
async fn r19_a_replica_paused_under_heavy_load_costs_the_others_little_memory_and_catches_up() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 23, 500).await;
    let before: Vec<u64> = (0..3).map(|id| network.memory(replica(id))).collect();
    network.pause(replica(3));
    fill(network.client(FILLER)).await;
    load.wait_for_answers(100).await;
    let after: Vec<u64> = (0..3).map(|id| network.memory(replica(id))).collect();
    assert!(before.iter().zip(&after).all(|(before, after)| *after < before + (256 << 20)), "{before:?} {after:?}");
    network.resume(replica(3));
    load.wait_for_answers(100).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}
