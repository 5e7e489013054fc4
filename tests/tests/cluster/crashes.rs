//! Replicas that are killed and restarted under load. No acknowledged write may be lost.

use crate::{finish_and_audit, highest_view, replace_primary, replica, start_under_load, wait_for_event, wait_for_view_above};
use pbft_tests::{Plan, rounds, test_rng};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn replicas_killed_at_random_under_load_lose_nothing() {
    let mut random = test_rng(11);
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 11, 50).await;
    for _ in 0..rounds(8) {
        let victim = replica(random.below(4) as u32);
        network.kill(victim);
        load.wait_for_answers(random.below(100) as usize).await;
        // Restart it before killing the next one, because f is 1.
        network.start_and_wait(&observer, victim).await;
        load.wait_for_answers(random.below(40) as usize).await;
    }
    finish_and_audit(&mut network, &observer, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_replicas_killed_at_once_lose_nothing() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 12, 0).await;
    for _ in 0..rounds(3) {
        load.wait_for_answers(120).await;
        for id in network.ids() {
            network.kill(id);
        }
        network.start_all();
    }
    load.wait_for_answers(50).await;
    finish_and_audit(&mut network, &observer, load).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_killed_primary_is_replaced_each_time() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 13, 30).await;
    for _ in 0..rounds(4) {
        let view = highest_view(&network, &observer).await;
        let primary = replace_primary(&mut network, &observer, &[]).await;
        load.wait_for_answers(30).await;
        network.start(primary);
        wait_for_view_above(&network, &observer, primary, view).await;
    }
    finish_and_audit(&mut network, &observer, load).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_short_journal_survives_kills_and_restarts_from_snapshots() {
    let mut random = test_rng(14);
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 14, 150).await;
    for _ in 0..rounds(5) {
        let victim = replica(random.below(4) as u32);
        wait_for_event(&network, victim, "snapshot").await;
        network.kill(victim);
        network.start_and_wait(&observer, victim).await;
        load.wait_for_answers(150).await;
    }
    finish_and_audit(&mut network, &observer, load).await;
}

/// A soak test: each cycle kills and restarts one replica under load. `PBFT_KILL_CYCLES` sets the number of cycles.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a thousand kills take half an hour"]
async fn a_thousand_kills_under_load_lose_nothing() {
    let cycles = std::env::var("PBFT_KILL_CYCLES").ok().and_then(|cycles| cycles.parse().ok()).unwrap_or(1000);
    let mut random = test_rng(15);
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 15, 0).await;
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
    finish_and_audit(&mut network, &observer, load).await;
}
