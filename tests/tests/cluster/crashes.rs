//! Replicas that are killed and restarted under load. No acknowledged write may be lost.

use crate::{OBSERVER, assert_healthy, highest_view, replica, wait_for_event};
use pbft_tests::{Load, Network, Plan, test_rng};

#[tokio::test(flavor = "multi_thread")]
async fn replicas_killed_at_random_under_load_lose_nothing() {
    let mut random = test_rng(11);
    let mut network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 11);
    load.wait_for_answers(50).await;
    for _ in 0..8 {
        let victim = replica(random.below(4) as u32);
        network.kill(victim);
        load.wait_for_answers(random.below(100) as usize).await;
        // Restart it before killing the next one, because f is 1.
        network.start_and_wait(&observer, victim).await;
        load.wait_for_answers(random.below(40) as usize).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
async fn all_replicas_killed_at_once_lose_nothing() {
    let mut network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 12);
    for _ in 0..3 {
        load.wait_for_answers(120).await;
        for id in network.ids() {
            network.kill(id);
        }
        for id in network.ids() {
            network.start(id);
        }
    }
    load.wait_for_answers(50).await;
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_primary_is_replaced_each_time() {
    let mut network = Network::started(&Plan::of(4)).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 13);
    load.wait_for_answers(30).await;
    for _ in 0..4 {
        let view = highest_view(&network, &observer).await;
        let primary = network.genesis.primary(view);
        network.kill(primary);
        load.wait_for_answers(30).await;
        let survivor = network.ids().into_iter().find(|id| *id != primary).unwrap();
        network.wait_for_report(&observer, survivor, "a higher view", |report| (report.view > view).then_some(())).await;
        network.start(primary);
        network.wait_for_report(&observer, primary, "is back", |report| (report.active && report.view > view).then_some(())).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_journal_survives_kills_and_restarts_from_snapshots() {
    let mut random = test_rng(14);
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 14);
    load.wait_for_answers(150).await;
    for _ in 0..5 {
        let victim = replica(random.below(4) as u32);
        wait_for_event(&network, victim, "snapshot").await;
        network.kill(victim);
        network.start_and_wait(&observer, victim).await;
        load.wait_for_answers(150).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

/// A soak test: each cycle kills and restarts one replica under load. `PBFT_KILL_CYCLES` sets the number of cycles.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a thousand kills take half an hour"]
async fn a_thousand_kills_under_load_lose_nothing() {
    let cycles = std::env::var("PBFT_KILL_CYCLES").ok().and_then(|cycles| cycles.parse().ok()).unwrap_or(1000);
    let mut random = test_rng(15);
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 15);
    for cycle in 0..cycles {
        let victim = replica(random.below(4) as u32);
        network.kill(victim);
        load.wait_for_answers(random.below(10) as usize).await;
        network.start_and_wait(&observer, victim).await;
        load.wait_for_answers(random.below(20) as usize).await;
        if cycle % 100 == 99 {
            println!("{} kills", cycle + 1);
            network.assert_no_evidence(&observer).await;
        }
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}
