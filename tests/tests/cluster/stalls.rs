//! A hung disk or service: the replica is unready, `pbft doctor` names the thread, and the replica resumes afterwards.

use crate::doctor::{DOCTOR, wait_for_finding};
use crate::http::wait_until_ready;
use crate::replica;
use pbft_node::Home;
use pbft_tests::{HookedStore, Network, Plan, eventually, pbft, put_command};
use std::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Compiles a library for `LD_PRELOAD`, and returns its path.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn build_library(network: &Network, name: &str) -> String {
    let library = network.home(replica(0)).join(format!("{name}.so")).to_str().unwrap().to_owned();
    let source = format!("{}/tests/cluster/{name}.c", env!("CARGO_MANIFEST_DIR"));
    assert!(std::process::Command::new("cc").args(["-shared", "-fPIC", &source, "-o", &library]).status().unwrap().success());
    library
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_admits_clients_however_late_its_executor_starts() {
    use crate::{OBSERVER, report_of, wait_for_event};

    let mut network = Network::new(&Plan::of(4)).await;
    let library = build_library(&network, "hang_executor");
    network.start_with(replica(2), &[("LD_PRELOAD", &library)]);
    wait_for_event(&network, replica(2), "executor_held").await;
    assert_eq!(report_of(&network, &network.client(OBSERVER), replica(2)).await.replica, replica(2));
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_hung_journal_and_a_hung_snapshot_are_named_even_when_all_queues_are_full() {
    use crate::{OBSERVER, assert_healthy, wait_for_event};
    use pbft_tests::{Load, Samples};

    let mut network = Network::new(&Plan::of(4).with_short_log()).await;
    let library = build_library(&network, "hang_disk");
    let hang = network.home(replica(0)).join("hang").to_str().unwrap().to_owned();
    let hung = [(replica(2), "/journal-", "the journal"), (replica(3), "/snapshot-", "the snapshot writer")];
    network.start(replica(0));
    network.start(replica(1));
    for (id, file, _) in hung {
        network.start_with(id, &[("LD_PRELOAD", &library), ("HANG_ON", file), ("HANG_WHILE", &hang)]);
    }
    wait_until_ready(&network).await;

    std::fs::write(&hang, "").unwrap();
    let load = Load::start(&network, 95);
    load.keep_full_rate();
    let is_full = |metrics: &Samples| {
        metrics.of("pbft_queue_length{queue=\"core_replicas\"}") == metrics.of("pbft_queue_limit{queue=\"core_replicas\"}")
    };
    network.wait_for_metrics(replica(2), "the core is blocked", is_full).await;
    network.wait_for_readiness(replica(3), 503, "the snapshot writer").await;
    let (history, doctor) = (load.finish().await, network.client_home(DOCTOR));
    for (id, _, thread) in hung {
        let words = format!("{thread} has been stalled");
        network.wait_for_readiness(id, 503, &words).await;
        wait_for_finding(&doctor, "Still", Some(id), &[&words]).await;
        wait_for_event(&network, id, "stalled").await;
    }

    std::fs::remove_file(&hang).unwrap();
    wait_until_ready(&network).await;
    wait_for_event(&network, replica(2), "resumed").await;
    assert_healthy(&network, &network.client(OBSERVER), history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_service_is_named() {
    let (mut network, id) = (Network::new(&Plan::of(4)).await, replica(2));
    network.others(id).into_iter().for_each(|other| network.start(other));
    let ((gate, closed), stop) = (mpsc::channel::<()>(), CancellationToken::new());
    // The store executes nothing until the gate is dropped.
    let service = HookedStore::new(&network.genesis.service, move |_, _, _| _ = closed.recv());
    let running = tokio::spawn(pbft_node::run(Home::load(&network.home(id)).unwrap(), service, None, stop.clone()));
    wait_until_ready(&network).await;

    network.client(0).request(vec![put_command("key", "value")]).await.unwrap();
    network.wait_for_readiness(id, 503, "the executor has been stalled").await;
    wait_for_finding(&network.client_home(DOCTOR), "Still", Some(id), &["the executor has been stalled"]).await;

    drop(gate);
    network.wait_for_readiness(id, 200, "ready").await;
    stop.cancel();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_replica_is_not_ready_and_prevents_a_drain_until_it_has_caught_up() {
    let (mut network, id) = (Network::started(&Plan::of(4)).await, replica(2));
    let client = network.client(0);
    client.request(vec![put_command("key", "replayed")]).await.unwrap();
    network.kill(id);
    let missed = client.request(vec![put_command("key", "missed")]).await.unwrap().sequence;
    let ((gate, closed), stop) = (mpsc::channel::<()>(), CancellationToken::new());
    let service = HookedStore::new(&network.genesis.service, move |_, _, _| _ = closed.recv());
    let running = tokio::spawn(pbft_node::run(Home::load(&network.home(id)).unwrap(), service, None, stop.clone()));

    // On a slow machine, the stall of the executor may be the first reason that is seen.
    let knows_its_lag = async || {
        let page = network.page(id, "/readyz").await?;
        assert_eq!(page.status, 503, "{}", page.body);
        (page.body.contains("and must reach") || page.body.contains("the executor has been stalled")).then_some(())
    };
    eventually("the replica knows that it is behind", knows_its_lag).await;
    network
        .wait_for_metrics(replica(1), "has executed all", |metrics| metrics.of("pbft_executed_sequence") >= missed.0 as f64)
        .await;
    network.wait_for_readiness(replica(1), 200, "ready").await;
    let drained = pbft().args(["drain", "--home"]).arg(network.home(replica(1))).output().unwrap();
    let refusal = String::from_utf8_lossy(&drained.stderr);
    assert!(drained.status.code() == Some(4) && refusal.contains("or let it catch up"), "{refusal}");

    drop(gate);
    network.wait_for_readiness(id, 200, "ready").await;
    assert!(network.status(id).await.executed >= missed.0);
    stop.cancel();
    running.await.unwrap().unwrap();
}
