//! Normal operation: serving requests, a clean restart, and an idle cluster.

use crate::{OBSERVER, assert_healthy, replica, start_under_load};
use pbft_message::ReplicaReport;
use pbft_tests::{Network, Plan, eventually};

async fn serves(replicas: u32) {
    let (mut network, observer, load) = start_under_load(&Plan::of(replicas), u64::from(replicas), 600).await;
    let history = load.finish().await;
    assert!(history.count() >= 600);
    let with_operations = history.answers().iter().filter(|answer| !answer.operations.is_empty()).count();
    assert!((1..history.count() / 4).contains(&with_operations), "most requests must hold commands, and some operations");
    let agreement = assert_healthy(&network, &observer, history).await;
    assert!(agreement.sequence.0 > 0);

    for id in network.ids() {
        let others = network.others(id);
        let served = |report: &ReplicaReport| (report.peers_up == others && report.requests_executed >= 600).then_some(());
        network.wait_for_report(&observer, id, "is connected and has executed all requests", served).await;
        assert!(network.is_running(id));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn four_replicas_serve() {
    serves(4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn seven_replicas_serve() {
    serves(7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_ends_a_replica_cleanly_and_it_comes_back() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 1, 50).await;
    assert_eq!(network.stop(replica(2)), Some(0));
    load.wait_for_answers(50).await;
    network.start(replica(2));
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_cluster_stays_in_its_view() {
    let plan = Plan::of(4);
    let network = Network::started(&plan).await;
    let observer = network.client(OBSERVER);
    let common_view = async || {
        let reports = network.reports(&observer).await;
        assert!(reports.values().all(|report| report.executed.0 == 0), "an idle cluster must order nothing");
        let view = reports.values().next()?.view;
        (reports.len() == 4 && reports.values().all(|report| report.active && report.view == view)).then_some(view)
    };
    // A stalled machine can cause a view change, so retry. Without heartbeats, every attempt would see one.
    eventually("the view outlasts four timeouts", async || {
        let view = common_view().await?;
        tokio::time::sleep(4 * plan.timing.base_timeout).await;
        (common_view().await? == view).then_some(())
    })
    .await;
}
