//! Measures how a state transfer affects the throughput and latency that clients see.

use crate::keys;
use crate::open_load::{OpenLoad, fill, peak};
use pbft_client::Client;
use pbft_message::{ReplicaId, ReplicaReport};
use pbft_tests::{Network, Plan};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The client that queries the replicas' status.
const OBSERVER: usize = 4;
const LAGGING: ReplicaId = ReplicaId(3);
/// The number of operations that the stopped replica misses, unless `PBFT_MISSED` is set.
const MISSED: u64 = 1_000_000;
/// The length of each steady-state measurement.
const WINDOW: Duration = Duration::from_secs(20);

/// Reads a number from an environment variable.
fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |text| text.parse().expect("a number"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn measurement_of_a_replica_that_catches_up_while_the_cluster_serves() {
    let mut plan = Plan::of(4);
    plan.limits.transfer_bytes_per_second = setting("PBFT_TRANSFER_MB", 32) << 20;
    let mut network = Network::started(&plan).await;
    let clients: Vec<Client> = (0..OBSERVER).map(|number| network.client(number)).collect();
    let observer = network.client(OBSERVER);
    let began = Instant::now();
    fill(&clients, keys()).await;
    println!("filled with {} keys in {:.0?}", keys(), began.elapsed());

    let peak = peak(&clients, Duration::from_secs(10)).await;
    let rate = setting("PBFT_RATE", peak * 30 / 100);
    assert!(rate > 0, "the request rate must be positive");
    println!("peak {peak}/s, load {rate}/s, {} MB/s a replica", plan.limits.transfer_bytes_per_second >> 20);
    sleep(Duration::from_secs(5)).await;
    let load = OpenLoad::start(clients.clone(), rate);
    sleep(Duration::from_secs(5)).await;
    let normal = load.during("all four", sleep(WINDOW)).await;
    load.stop();

    network.kill(LAGGING);
    let began = Instant::now();
    fill(&clients, setting("PBFT_MISSED", MISSED)).await;
    println!("missed {} operations in {:.0?}", setting("PBFT_MISSED", MISSED), began.elapsed());
    sleep(Duration::from_secs(5)).await;
    let load = OpenLoad::start(clients, rate);
    sleep(Duration::from_secs(5)).await;
    load.during("three", sleep(WINDOW)).await;

    let began = Instant::now();
    network.start_low_priority(LAGGING);
    let meanwhile = load.during("during the transfer", wait_until_caught_up(&network, &observer)).await;
    println!("caught up after {:.1} s", began.elapsed().as_secs_f64());
    load.during("all four again", sleep(WINDOW)).await;
    load.stop();
    let log = network.log(LAGGING);
    log.lines().filter(|line| line.contains("state_") || line.contains("poisoned")).for_each(|line| println!("{line}"));
    for id in network.ids() {
        println!("replica {id}: {} MB resident", network.memory(id) >> 20);
    }
    network.wait_for_agreement(&observer, &network.ids()).await;
    assert!(log.contains("state_installed"), "the replica must catch up by state transfer");
    assert_eq!(meanwhile.failed, 0, "{meanwhile:?}");
    println!(
        "during the transfer: {:.1}% of the rate answered, p99 {:.2} times normal",
        100.0 * meanwhile.answered_per_second / meanwhile.sent_per_second,
        meanwhile.p99.div_duration_f64(normal.p99)
    );
}

/// Waits until the restarted replica is within one log window of a peer.
async fn wait_until_caught_up(network: &Network, observer: &Client) {
    let deadline = Instant::now() + Duration::from_secs(600);
    loop {
        let reports = network.reports(observer).await;
        let executed = |id: ReplicaId| reports.get(&id).map(|report: &ReplicaReport| report.executed);
        if let (Some(here), Some(there)) = (executed(LAGGING), executed(ReplicaId(1)))
            && there.above(here) < network.genesis.parameters.log_window
        {
            return;
        }
        assert!(Instant::now() < deadline, "the replica did not catch up: {}", network.log(LAGGING));
        sleep(Duration::from_millis(200)).await;
    }
}
