//! Tests that the timeout adapts to a slow cluster, and returns to the base afterwards (R10).

use crate::cluster::pace::wish;
use crate::cluster::{Cluster, MS};
use pbft_message::*;
use std::time::Duration;

pub fn report_round_trips(cluster: &mut Cluster, round_trip: Duration) {
    for id in 0..4 {
        cluster.with_replica(id, |replica, _| (0..4).for_each(|peer| replica.handle_round_trip(ReplicaId(peer), round_trip)));
    }
}

fn timeout(cluster: &Cluster, id: u32) -> (u64, Vec<TimeoutCause>) {
    let report = cluster.replica(id).timeout_report();
    (report.timeout, report.causes)
}

#[test]
fn r10_the_timeout_doubles_after_a_quorum_of_slow_views_and_halves_after_each_calm_period() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Prepare { .. }));
    cluster.submit_to_all("waits");
    let rising = [1, 2, 3, 4, 5, 6].map(|count| {
        cluster.run_until(10_000, |cluster| cluster.departures(3).len() == count);
        timeout(&cluster, 3).0
    });
    assert_eq!(rising, [500, 500, 1_000, 1_000, 1_000, 2_000]);
    cluster.clear_filter();
    cluster.run_until(100, |cluster| cluster.all_executed(1));
    // Each period is eight patiences.
    let seconds = [1_000, 500].map(|lower| cluster.millis_until(40_000, |cluster| timeout(cluster, 3).0 == lower) / 1_000);
    assert_eq!(seconds, [32, 16]);
    cluster.run(20_000);
    assert_eq!(timeout(&cluster, 3), (500, vec![]));
}

#[test]
fn r10_f_liars_that_fail_in_each_of_their_views_do_not_raise_the_timeout() {
    for (n, liars) in [(4, 0..1), (7, 0..2)] {
        // Nobody is skipped in this version, and the correct primaries hand over at once, so the failures are as dense as can be.
        let mut cluster = Cluster::new(n).with_protocol_version(2);
        let silent = liars.clone();
        cluster
            .drop_messages(move |from, _, message| silent.contains(&from) && matches!(message.name(), "pre-prepare" | "new-view"));
        for _ in 0..4 * n {
            if liars.contains(&cluster.primary()) {
                assert_eq!(cluster.serve_turn(), 10);
            } else {
                cluster.hand_over(cluster.primary());
                cluster.run_until(10, |cluster| cluster.views().iter().all(|view| *view == cluster.views()[0]));
                cluster.run(4);
            }
            assert!((liars.end..n as u32).all(|id| timeout(&cluster, id).0 == 500), "{}", cluster.describe());
        }
    }
}

#[test]
fn r10_a_liar_that_strains_its_backups_in_each_turn_does_not_keep_the_timeout_high() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Prepare { .. }));
    cluster.submit_to_all("waits");
    cluster.run_until(10_000, |cluster| (0..4).all(|id| timeout(cluster, id).0 == 1_000));
    cluster.clear_filter();
    cluster.hold_proposals(2, 450);
    for _ in 0..12 {
        if cluster.primary() != 2 {
            cluster.serve_turn();
            continue;
        }
        // By ending its turn early, the liar shortens the others, so that it returns within every calm period.
        cluster.submit_spaced_to_all(1, 460);
        let next = cluster.views()[0] + 1;
        [0, 1, 3].into_iter().for_each(|to| cluster.inject(2, to, wish(next)));
        cluster.run(20);
    }
    assert_eq!(timeout(&cluster, 3), (500, vec![]));
}

#[test]
fn r10_primaries_that_crash_a_calm_period_apart_are_all_replaced_within_the_base_timeout() {
    let mut cluster = Cluster::new(4);
    for _ in 0..8 {
        let primary = cluster.primary();
        cluster.crash(primary);
        cluster.run_until(520, |cluster| cluster.primary() != primary && cluster.entered(cluster.alive(), cluster.views()[0]));
        cluster.restart(primary);
        cluster.run(8_000);
    }
}

#[test]
fn r10_slow_disks_raise_the_timeout_without_a_suspicion() {
    let mut cluster = Cluster::new(4);
    cluster.nodes.iter_mut().for_each(|node| node.sync = MS * 700);
    cluster.submit_spaced_to_all(100, 300);
    assert_eq!(timeout(&cluster, 1), (2_800, vec![TimeoutCause::SlowDisk(700)]));
    cluster.run(25_000);
    assert!(cluster.all_executed(100) && cluster.suspicions() == 0, "{}", cluster.describe());
    assert_eq!(timeout(&cluster, 1), (500, vec![]));
}

#[test]
fn r02_a_replica_reports_the_time_of_its_syncs_only_if_all_of_them_are_slow() {
    let mut cluster = Cluster::new(4);
    let mut report_after = |requests, sync| {
        cluster.nodes.iter_mut().for_each(|node| node.sync = MS * sync);
        for _ in 0..requests {
            cluster.submit_to_all("a");
            cluster.run(50);
        }
        cluster.replica(1).timeout_report().sync_time
    };
    assert_eq!(report_after(3, 10), 0);
    // The average approaches 10 ms from below.
    assert_eq!(report_after(30, 10), 9);
}

#[test]
fn r10_a_replica_does_not_blame_its_own_stall_on_the_primary() {
    let mut cluster = Cluster::new(4);
    cluster.submit_to_all("a");
    cluster.now += MS * 6_000;
    for id in 0..4 {
        cluster.with_replica(id, |replica, now| replica.handle_stall(now, MS * 6_000));
    }
    cluster.run(100);
    assert_eq!(timeout(&cluster, 1), (4_000, vec![TimeoutCause::BusyCpu(6_000)]));
    assert_eq!((cluster.requests_executed(1), cluster.suspicions()), (1, 0));
}

#[test]
#[ignore = "a long scenario"]
fn r10_a_cluster_whose_messages_need_more_than_max_timeout_serves() {
    for is_known in [false, true] {
        let mut cluster = Cluster::new(4);
        cluster.delay = Box::new(|_, _, _| MS * 5_000);
        report_round_trips(&mut cluster, MS * 10_000 * u32::from(is_known));
        for count in 1..=5 {
            cluster.submit_to_all("far");
            cluster.run_until(200_000, |cluster| cluster.all_executed(count));
        }
    }
}

#[test]
fn r10_a_delay_that_no_replica_measures_stops_causing_suspicions() {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(|_, _, _| MS * 400);
    cluster.submit_spaced_to_all(100, 1_000);
    cluster.sent.clear();
    cluster.submit_spaced_to_all(200, 1_000);
    assert_eq!(cluster.suspicions(), 0);
    assert_eq!(timeout(&cluster, 1), (2_000, vec![TimeoutCause::ViewChanges(2)]));
}
