//! Primaries take turns in a busy cluster, and neither its clients nor its operators are told of trouble (R10).

use crate::doctor::{DOCTOR, diagnosis, wait_for_no_findings};
use crate::http::wait_until_ready;
use crate::{NEVER, OBSERVER, plan_with_timeout, replica, report_of, view_changes, wait_for_view_above};
use pbft_client::Client;
use pbft_kv::{Lease, Store, Watch};
use pbft_message::{Hello, ReplicaMessage, Role, View, codec};
use pbft_services::kv::KeyRange;
use pbft_tests::{MAX_WAIT, Network, Plan, RawPeer, eventually_within};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(30);
/// The lease's time to live in seconds. It is renewed several times in each term.
const TTL: u64 = 5;

/// Keeps the cluster busy for ever. The watch must deliver each write once, and in order.
async fn write_and_watch(store: &Store) {
    let mut watch = Watch::new(store, KeyRange::key("key"), store.revision().await.unwrap() + 1);
    loop {
        let revision = store.put("key", "value").await.unwrap();
        let events = watch.next().await.unwrap().events;
        let seen: Vec<u64> = events.into_iter().map(|event| event.entry.unwrap().mod_revision).collect();
        assert_eq!(seen, [revision]);
        sleep(POLL_INTERVAL).await;
    }
}

async fn first_unready(network: &Network) -> String {
    loop {
        for id in network.ids() {
            let page = network.page(id, "/readyz").await.unwrap();
            if page.status != 200 {
                return format!("replica {id} is {}", page.body);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn first_finding(home: &Path) -> String {
    loop {
        let diagnosis = diagnosis(home).await;
        if diagnosis["severity"] != "ok" {
            return diagnosis.to_string();
        }
        sleep(10 * POLL_INTERVAL).await;
    }
}

/// Waits until `count` replicas have been the primary.
async fn wait_for_primaries(network: &Network, observer: &Client, count: usize) -> Result<(), String> {
    let (mut primaries, mut views) = (BTreeSet::new(), BTreeSet::new());
    while primaries.len() < count {
        let view = network.reports(observer).await.values().map(|report| report.view).min().ok_or("no replica responds")?;
        views.insert(view);
        primaries.insert(network.genesis.primary(view));
        if views.len() > count {
            return Err(format!("a replica is skipped in the views {views:?}"));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Runs a new cluster until `count` replicas have been its primary. Returns the first sign of trouble, if there is one.
async fn rotate_through(count: usize) -> Result<(), String> {
    let network = Network::started(&Plan::of(4)).await;
    let (observer, home) = (network.client(OBSERVER), network.client_home(DOCTOR));
    wait_until_ready(&network).await;
    wait_for_no_findings(&home).await;
    let store = Store::new(network.client(0));
    let lease = Lease::grant(&store, TTL).await.map_err(|error| error.to_string())?;
    let changes = view_changes(&network, &observer).await;
    let log_lengths: Vec<usize> = network.ids().into_iter().map(|id| network.log(id).len()).collect();

    tokio::select! {
        () = write_and_watch(&store) => {}
        loss = lease.lost() => return Err(format!("the lease is lost: {loss:?}")),
        trouble = first_unready(&network) => return Err(trouble),
        trouble = first_finding(&home) => return Err(trouble),
        outcome = wait_for_primaries(&network, &observer, count) => outcome?,
    }

    if view_changes(&network, &observer).await != changes {
        return Err("a replica has counted a view change".to_owned());
    }
    for (id, length) in network.ids().into_iter().zip(log_lengths) {
        let log = network.log(id).split_off(length);
        if ["WARN", "ERROR", "view_entered"].iter().any(|word| log.contains(word)) {
            return Err(format!("replica {id} has logged {log}"));
        }
        let rotations = (count - 1) as f64;
        network.wait_for_metrics(id, "counts the rotations", |metrics| metrics.of("pbft_rotations_total") >= rotations).await;
    }
    Ok(())
}

/// A stalled machine causes real trouble, so retry. If rotation looked like trouble, every attempt would see some.
async fn rotates_unnoticed(count: usize) {
    let attempt = async || rotate_through(count).await.inspect_err(|trouble| println!("{trouble}")).ok();
    eventually_within(4 * MAX_WAIT, "the primaries rotate without a sign of trouble", attempt).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r10_a_hand_over_is_no_trouble_for_leases_watches_probes_logs_or_the_doctor() {
    rotates_unnoticed(2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r10_a_busy_cluster_rotates_through_all_primaries_unnoticed() {
    rotates_unnoticed(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn r02_a_client_is_told_of_each_view() {
    let mut network = Network::started(&plan_with_timeout(NEVER)).await;
    let (observer, id) = (network.client(OBSERVER), replica(3));
    wait_until_ready(&network).await;
    let connect = async |network: &Network| {
        let peer = RawPeer::connect(&network.client_keys(0).transport, network.address(id)).await.unwrap();
        let votes = peer.send_hello(Hello::new(network.genesis.cluster_id(), Role::Client)).await;
        let mut frames = peer.accept_vote_lane().await;
        let _hello = frames.next().await;
        (peer, votes, frames)
    };
    let early = connect(&network).await;
    assert_eq!(network.stop(replica(0)), Some(0));
    wait_for_view_above(&network, &observer, id, View(0)).await;
    let view = report_of(&network, &observer, id).await.view;
    let late = connect(&network).await;

    for (_peer, _votes, mut frames) in [early, late] {
        assert_eq!(codec::decode::<ReplicaMessage>(&frames.next().await).unwrap(), ReplicaMessage::View(view));
    }
}
