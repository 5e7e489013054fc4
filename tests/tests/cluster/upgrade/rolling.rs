//! A release that shares a wire version with this build: its clients keep working, and its replicas upgrade one at a time.

use super::{released, released_plan, stdout};
use crate::{OBSERVER, assert_healthy, highest_view, wait_for_view_above};
use pbft_message::{NEWEST_PROTOCOL, ReplicaId};
use pbft_tests::{Load, Network, Plan, Samples, eventually, pbft};
use std::collections::BTreeSet;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of a release"]
async fn the_released_tool_and_example_work_with_this_daemon() {
    let mut network = Network::started(&released_plan()).await;
    let home = network.client_home(0);
    let pbft = |arguments: &str| stdout(released("pbft").args(arguments.split(' ')).env("PBFT_HOME", &home).arg("--timeout=90s"));

    pbft("put greeting hello");
    pbft("cas greeting goodbye --expect-value hello");
    assert_eq!(pbft("get greeting").trim(), "goodbye");
    pbft("delete greeting");
    assert!(stdout(released("examples/put").arg(&home)).starts_with("ordered at "));
    let range: serde_json::Value = serde_json::from_str(&pbft("range  --from-key -o json")).unwrap();
    let keys: Vec<_> = range["kvs"].as_array().unwrap().iter().map(|entry| &entry["key"]).collect();
    assert_eq!(keys, ["colour", "shape"]);
    pbft("status --wait-stable");
    assert_eq!(pbft("evidence list -o json").trim(), "[]");

    let id = network.ids()[3];
    stdout(released("pbft").args(["drain", "--home"]).arg(network.home(id)));
    eventually("the drained replica exits", async || (!network.is_running(id)).then_some(())).await;
    assert_eq!(network.exit_code(id), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of a release"]
async fn a_released_cluster_upgrades_one_replica_at_a_time_under_load() {
    // The short log makes both builds write snapshots and serve state transfers.
    let mut network = Network::new(&released_plan().with_short_log()).await;
    for id in network.ids() {
        network.spawn(id, released("pbftd").arg("start"));
    }
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 27);
    for id in network.ids() {
        load.wait_for_answers(100).await;
        assert_eq!(network.drain(id), Some(0));
        load.wait_for_answers(100).await;
        network.start_and_wait(&observer, id).await;
    }
    load.wait_for_answers(100).await;
    assert_healthy(&network, &observer, load.finish().await).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of a release"]
async fn r10_a_half_upgraded_cluster_replaces_primaries_of_both_builds_and_rotates_after_the_change() {
    let is_released = |id: ReplicaId| id.0.is_multiple_of(2);
    let start = |network: &mut Network, id| match is_released(id) {
        true => network.spawn(id, released("pbftd").arg("start")),
        false => network.start(id),
    };
    let mut network = Network::new(&released_plan()).await;
    network.ids().into_iter().for_each(|id| start(&mut network, id));
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 29);
    let mut replaced_builds = BTreeSet::new();
    while replaced_builds.len() < 2 {
        network.wait_for_connections().await;
        load.wait_for_answers(50).await;
        let view = highest_view(&network, &observer).await;
        let primary = network.genesis.primary(view);
        network.kill(primary);
        load.wait_for_answers(50).await;
        start(&mut network, primary);
        for id in network.ids() {
            wait_for_view_above(&network, &observer, id, view).await;
        }
        replaced_builds.insert(is_released(primary));
    }

    for id in network.ids().into_iter().filter(|id| is_released(*id)) {
        network.wait_for_connections().await;
        assert_eq!(network.drain(id), Some(0));
        network.start_and_wait(&observer, id).await;
    }
    // A released client would close each connection on which it is told of the view.
    stdout(released("pbft").args(["status", "--timeout=90s"]).env("PBFT_HOME", network.client_home(3)));
    let change = ["change", "version", "--protocol-version", &NEWEST_PROTOCOL.to_string(), "--timeout", "90s"];
    stdout(pbft().args(change).env("PBFT_HOME", network.operator_home()));
    for id in network.ids() {
        let rotates = |metrics: &Samples| metrics.of("pbft_rotations_total") >= 2.0;
        network.wait_for_metrics(id, "the primaries rotate", rotates).await;
    }
    assert_healthy(&network, &observer, load.finish().await).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of a release"]
async fn r22_a_change_waits_until_every_replica_can_run_it() {
    let plan = released_plan();
    let mut network = Network::new(&plan).await;
    let last = network.ids()[3];
    network.others(last).into_iter().for_each(|id| network.start(id));
    network.spawn(last, released("pbftd").arg("start"));
    network.wait_for_connections().await;
    let (operator, client) = (network.operator_home(), network.client_home(0));
    let next_version = (plan.store_version + 1).to_string();
    let change = |timeout: &str| {
        let mut command = pbft();
        command.args(["change", "version", "--service-version", &next_version, "-o", "json", "--timeout", timeout]);
        command.env("PBFT_HOME", &operator);
        serde_json::from_slice::<serde_json::Value>(&command.output().unwrap().stdout).unwrap()
    };
    let put = || stdout(released("pbft").args(["put", "key", "value", "--timeout=90s"]).env("PBFT_HOME", &client));

    put();
    assert_eq!(change("10s")["error"]["code"], "NotReady");
    assert_eq!(network.drain(last), Some(0));
    network.start(last);
    assert_eq!(change("90s")["epoch"], 1);
    put();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of a release"]
async fn r22_the_data_of_a_released_cluster_moves_to_disk_under_load_and_crashes() {
    let mut network = Network::new(&Plan { store_version: 2, protocol_version: 1, ..Plan::of(4) }.with_short_log()).await;
    for id in network.ids() {
        network.spawn(id, released("pbftd").arg("start"));
    }
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 28);
    for id in network.ids() {
        load.wait_for_answers(100).await;
        assert_eq!(network.drain(id), Some(0));
        network.start_and_wait(&observer, id).await;
    }
    stdout(
        pbft()
            .args(["change", "version", "--service-version", "4", "--protocol-version", "2", "--timeout", "90s"])
            .env("PBFT_HOME", network.operator_home()),
    );
    for id in network.ids() {
        network.kill(id);
        network.start_and_wait(&observer, id).await;
        load.wait_for_answers(50).await;
    }
    assert_healthy(&network, &observer, load.finish().await).await;
    network.audit_journals();
}
