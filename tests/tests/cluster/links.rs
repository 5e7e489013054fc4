//! Network faults between replicas: partitions, loss, duplication and reordering.

use crate::{OBSERVER, assert_healthy, highest_view, replica, start_under_load, wait_for_view_above};
use pbft_client::{Client, ClientConfig};
use pbft_tests::{Keys, Link, Links, Load, MAX_WAIT, Network, Plan, Samples, eventually, get_command, test_rng};
use std::io::ErrorKind;
use std::time::Duration;

fn links(network: &Network) -> &Links {
    network.links.as_ref().expect("the plan has links")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wait_for_connections_outlasts_one_missing_link_although_requests_are_served() {
    let mut network = Network::new(&Plan::of(4).with_links(47)).await;
    links(&network).set(replica(0), replica(2), Link::CUT);
    network.start_all();
    let observer = network.client(OBSERVER);
    observer.request(vec![get_command("a key")]).await.unwrap();
    eventually("the missing link is named", async || {
        let error = network.wait_until_connected(&observer, Duration::ZERO).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
        error.to_string().ends_with("replica 0 is not connected to replica 2").then_some(())
    })
    .await;
    links(&network).heal();
    network.wait_for_connections().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_partitioned_backup_heals_and_catches_up() {
    let (network, observer, mut load) = start_under_load(&Plan::of(4).with_links(41), 41, 50).await;
    links(&network).isolate(replica(3));
    let condition = async || network.reports(&observer).await.get(&replica(3))?.peers_up.is_empty().then_some(());
    eventually("the partitioned replica has no peers", condition).await;
    load.wait_for_answers(200).await;
    links(&network).heal();
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_partitioned_primary_is_replaced_and_heals() {
    let (network, observer, mut load) = start_under_load(&Plan::of(4).with_links(42), 42, 50).await;
    let view = highest_view(&network, &observer).await;
    let primary = network.genesis.primary(view);
    links(&network).isolate(primary);
    load.wait_for_answers(100).await;
    links(&network).heal();
    wait_for_view_above(&network, &observer, primary, view).await;
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn requests_wait_during_a_total_partition_and_are_answered_after_it() {
    let (network, observer, mut load) = start_under_load(&Plan::of(4).with_links(43), 43, 50).await;
    observer.wait_for_quorum(MAX_WAIT).await.unwrap();
    links(&network).set_all(Link::CUT);
    let refused = observer.request_with_timeout(vec![get_command("x")], Duration::from_secs(2)).await;
    let error = refused.expect_err("no request can commit during the partition");
    assert_eq!(error.name(), "OutcomeUnknown", "{error}");
    links(&network).heal();
    load.wait_for_answers(100).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn requests_are_served_despite_loss_delay_and_reordering() {
    let mut network = Network::new(&Plan::of(4).with_links(44)).await;
    let millis = Duration::from_millis;
    // A connection that began without delay would keep the congestion control for one site, which takes each loss for congestion.
    links(&network).set_all(Link { loss: 10.0, duplication: 5.0, delay: millis(20), jitter: millis(10), bandwidth: None });
    network.start_all();
    network.wait_for_connections().await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 44);
    load.wait_for_answers(150).await;
    links(&network).heal();
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_slow_links_a_client_sends_an_operation_before_the_last_one_is_answered() {
    const OPERATION_BYTES: usize = 10_000;
    let mut network = Network::started(&Plan::of(4).with_links(46)).await;
    links(&network).set_all(Link { delay: Duration::from_millis(20), ..Link::default() });
    let Keys { signing, transport } = network.client_keys(0).clone();
    let config = ClientConfig::new(network.genesis.clone(), signing, transport, links(&network).proxies());
    let client = Client::connect(ClientConfig { timeout: 3 * MAX_WAIT, ..config }).unwrap();
    network.wait_for_agreement(&client, &network.ids()).await;

    // Two replicas cannot order a request, so each one that arrives keeps waiting.
    network.kill(replica(2));
    network.kill(replica(3));
    for count in 1..=2 {
        let client = client.clone();
        tokio::spawn(async move { client.operation(vec![0; OPERATION_BYTES]).await });
        let waiting = |metrics: &Samples| metrics.of("pbft_requests_waiting_bytes") as usize / OPERATION_BYTES;
        network.wait_for_metrics(replica(1), &format!("holds {count} requests"), |metrics| waiting(metrics) == count).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn requests_are_served_despite_random_one_way_cuts() {
    let mut random = test_rng(45);
    let (network, observer, mut load) = start_under_load(&Plan::of(4).with_links(45), 45, 50).await;
    for _ in 0..6 {
        // Cut the links of only one replica, because f is 1.
        let deaf = replica(random.below(4) as u32);
        for other in network.others(deaf) {
            if random.percent(60) {
                links(&network).set(other, deaf, Link::CUT);
            }
        }
        load.wait_for_answers(60).await;
        links(&network).heal();
    }
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}
