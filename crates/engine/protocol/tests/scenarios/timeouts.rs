//! Tests that the timeout adapts to a slow cluster, and returns to the base afterwards (R10).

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
fn r10_the_timeout_doubles_after_f_plus_one_failed_views_and_halves_after_each_calm_period() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, _, message| matches!(message, Message::NewView(_)));
    cluster.crash(0);
    let mut rising = Vec::new();
    for view in 1..=9 {
        cluster.run_until(10_000, |cluster| cluster.replica(3).view() == View(view));
        rising.push(timeout(&cluster, 3).0);
    }
    assert_eq!(rising[..3], [500, 1_000, 1_000]);
    assert!(rising[8] >= 4_000, "{rising:?}");
    cluster.clear_filter();
    cluster.run_until(1_000, |cluster| cluster.entered(1..4, 9));
    let highest = timeout(&cluster, 3).0;
    cluster.run(3_900);
    assert_eq!(timeout(&cluster, 3).0, highest);
    cluster.run(300);
    assert_eq!(timeout(&cluster, 3).0, highest / 2);
    cluster.run(13_000);
    assert_eq!(timeout(&cluster, 3), (500, vec![]));
}

#[test]
fn r10_primaries_that_crash_one_after_another_are_all_replaced_within_the_base_timeout() {
    let mut cluster = Cluster::new(4);
    for view in 0..8 {
        cluster.crash(view % 4);
        cluster.run_until(520, |cluster| cluster.entered(cluster.alive(), u64::from(view) + 1));
        cluster.restart(view % 4);
        cluster.run(500);
    }
}

#[test]
fn r10_slow_disks_raise_the_timeout_without_a_view_change() {
    let mut cluster = Cluster::new(4);
    cluster.nodes.iter_mut().for_each(|node| node.sync = MS * 700);
    cluster.submit_spaced_to_all(100, 300);
    assert_eq!(timeout(&cluster, 1), (2_800, vec![TimeoutCause::SlowDisk(700)]));
    cluster.run(25_000);
    assert!(cluster.all_executed(100) && cluster.entered(0..4, 0), "{}", cluster.describe());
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
    assert_eq!((cluster.requests_executed(1), cluster.count_sent(|_, _, message| message.name() == "suspect")), (1, 0));
}

#[test]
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
fn r10_a_delay_that_no_replica_measures_stops_causing_view_changes() {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(|_, _, _| MS * 100);
    cluster.submit_spaced_to_all(150, 400);
    let adapted = cluster.views();
    cluster.submit_spaced_to_all(750, 400);
    assert_eq!(cluster.views(), adapted);
    assert_eq!(timeout(&cluster, 1), (2_000, vec![TimeoutCause::ViewChanges(2)]));
}
