//! Rolling restarts and upgrades under load. The base timeout never expires here, so these tests hang if a restart makes
//! anyone wait for it.

use crate::http::wait_until_ready;
use crate::{NEVER, OBSERVER, assert_healthy, plan_with_timeout, replica, start_under_load};
use pbft_message::{ReplicaReport, View};
use pbft_tests::{Network, Plan, pbftd_with_fail_points, put_command};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_rolling_restart_needs_no_timeout() {
    let (mut network, observer, mut load) = start_under_load(&plan_with_timeout(NEVER), 31, 50).await;
    for id in network.ids() {
        network.wait_for_readiness(id, 200, "ready").await;
        assert_eq!(network.drain(id), Some(0));
        let log = network.log(id);
        assert!(log.contains("the primary hands over before it stops"), "replica {id} must have been the primary: {log}");
        load.wait_for_answers(30).await;
        network.start_and_wait(&observer, id).await;
        network.wait_for_connections().await;
        load.wait_for_answers(30).await;
    }
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn r10_a_replica_that_declines_to_lead_needs_no_timeout_to_hand_over() {
    let mut network = Network::new(&plan_with_timeout(NEVER)).await;
    network.start_with(replica(0), &[("PBFT_CONFIG_PRIMARY__DECLINE", "true")]);
    network.others(replica(0)).into_iter().for_each(|id| network.start(id));
    let observer = network.client(OBSERVER);
    for id in network.ids() {
        let votes_in_view_1 = |report: &ReplicaReport| (report.active && report.view == View(1)).then_some(());
        network.wait_for_report(&observer, id, "has entered view 1", votes_in_view_1).await;
    }
    observer.request(vec![put_command("key", "value")]).await.unwrap();
}

/// Clients that keep writing. Unlike [`pbft_tests::Load`], they never retry a failed request.
struct StrictWriters {
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl StrictWriters {
    /// Starts the writers, once all replicas are ready.
    async fn start(network: &Network) -> Self {
        wait_until_ready(network).await;
        let (stop, mut tasks) = (CancellationToken::new(), JoinSet::new());
        for number in 0..OBSERVER {
            let (client, stop) = (network.client(number), stop.clone());
            let put = put_command(format!("key {number}"), "value");
            client.request(vec![put.clone()]).await.unwrap();
            tasks.spawn(async move {
                while !stop.is_cancelled() {
                    client.request(vec![put.clone()]).await.expect("a client saw an error");
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            });
        }
        Self { stop, tasks }
    }

    /// Waits for the outstanding requests. Panics if any request has failed.
    async fn finish(self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn no_client_sees_an_error_during_a_rolling_restart() {
    let mut network = Network::started(&plan_with_timeout(NEVER)).await;
    let observer = network.client(OBSERVER);
    let writers = StrictWriters::start(&network).await;
    for id in network.ids() {
        assert_eq!(network.drain(id), Some(0));
        network.start_and_wait(&observer, id).await;
        network.wait_for_connections().await;
    }
    writers.finish().await;
}

/// At every stage of the upgrade, the new message is sent only to replicas that know it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn no_client_sees_an_error_during_an_upgrade_that_adds_a_message() {
    const NOTES: &str = "pbft_messages_received_total{type=\"note\"}";
    // Build it before the cluster starts.
    pbftd_with_fail_points();
    let mut network = Network::started(&plan_with_timeout(NEVER)).await;
    let observer = network.client(OBSERVER);
    let writers = StrictWriters::start(&network).await;
    for id in network.ids() {
        assert_eq!(network.drain(id), Some(0));
        network.start_other_build(id);
        network
            .wait_for_report(&observer, id, "is upgraded", |report| report.version.ends_with("+fail-points").then_some(()))
            .await;
        network.wait_for_readiness(id, 200, "ready").await;
        for other in network.ids() {
            assert_eq!(network.refusal_count(&observer, other, "malformed_message").await, 0, "{other} after {id}");
            let received = network.metrics(other).await.has(NOTES);
            assert!(other <= id || !received, "replica {other} received the new message before its upgrade");
        }
    }
    for id in network.ids() {
        network.wait_for_metrics(id, "receives the new message", |metrics| metrics.of(NOTES) > 0.0).await;
    }
    writers.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_without_a_quorum_still_stops() {
    let mut network = Network::started(&Plan::of(4)).await;
    network.kill(replica(2));
    network.kill(replica(3));
    assert_eq!(network.stop(replica(0)), Some(0), "it must stop although no replica can take over");
}
