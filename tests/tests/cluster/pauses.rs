//! Replicas that are paused with SIGSTOP and later resumed.

use crate::{OBSERVER, assert_healthy, highest_view, replica};
use pbft_client::Client;
use pbft_message::ReplicaReport;
use pbft_services::kv::{Expected, Operation};
use pbft_tests::{Load, Network, Plan};

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_backup_does_not_block_the_cluster_and_catches_up() {
    let mut network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 21);
    load.wait_for_answers(50).await;
    network.pause(replica(3));
    load.wait_for_answers(300).await;
    network.resume(replica(3));
    load.wait_for_answers(50).await;
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_primary_is_replaced_and_comes_back_as_a_backup() {
    let mut network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 22);
    load.wait_for_answers(50).await;
    let view = highest_view(&network, &observer).await;
    let primary = network.genesis.primary(view);
    network.pause(primary);
    load.wait_for_answers(200).await;
    network.resume(primary);
    let condition = |report: &ReplicaReport| (report.active && report.view > view).then_some(());
    network.wait_for_report(&observer, primary, "entered the others' view", condition).await;
    load.wait_for_answers(50).await;
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
}

/// A client that is not part of the load.
const FILLER: usize = 3;

/// Sends 512 MiB, far more than a replica may queue for a peer. Every comparison fails, so the state does not change.
async fn fill(client: Client) {
    for number in 0_u64..8192 {
        let value = number.to_le_bytes().repeat(8 << 10);
        let swap = Operation::compare_and_swap("filling", Expected::ModRevision(u64::MAX), value);
        client.request(vec![swap.encode()]).await.unwrap();
    }
}

/// The queue for a peer that reads nothing stays bounded (R19), and no replica waits for that peer.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "sends 512 MiB"]
async fn r19_a_replica_paused_under_heavy_load_costs_the_others_little_memory_and_catches_up() {
    let mut network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 23);
    load.wait_for_answers(500).await;
    let before: Vec<u64> = (0..3).map(|id| network.memory(replica(id))).collect();
    network.pause(replica(3));
    fill(network.client(FILLER)).await;
    load.wait_for_answers(100).await;
    let after: Vec<u64> = (0..3).map(|id| network.memory(replica(id))).collect();
    assert!(before.iter().zip(&after).all(|(before, after)| *after < before + (256 << 20)), "{before:?} {after:?}");
    network.resume(replica(3));
    load.wait_for_answers(100).await;
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
}
