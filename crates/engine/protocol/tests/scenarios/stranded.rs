//! Tests of how the others move up to a replica that waits alone in the next view, and how rarely (R10).

use crate::cluster::{Cluster, signed};
use pbft_message::*;
use std::time::Duration;

/// Makes `replica` alone leave the view, with suspicions that reach nobody else. Returns the view that it waits for.
pub fn strand(cluster: &mut Cluster, replica: u32) -> u64 {
    let view = cluster.replica(replica).view();
    let others = cluster.alive().into_iter().filter(|id| *id != replica);
    for from in others.take(cluster.genesis.weak_quorum()) {
        cluster.inject(from, replica, Message::Suspect { view });
    }
    cluster.run(5);
    assert_eq!(cluster.views().iter().filter(|other| **other > view.0).count(), 1, "{}", cluster.describe());
    view.0 + 1
}

/// Strands a replica, and returns the time until all have entered its view.
fn time_to_follow(cluster: &mut Cluster, replica: u32) -> Duration {
    // A primary that leaves is followed for that reason.
    let view = cluster.replica(replica).view();
    if cluster.genesis.primary(view) == ReplicaId(replica) {
        cluster.hand_over(replica);
        cluster.run_until(100, |cluster| cluster.entered(cluster.alive(), view.0 + 1));
    }
    let start = cluster.now;
    let view = strand(cluster, replica);
    cluster.run_until(200_000, |cluster| cluster.entered(cluster.alive(), view));
    cluster.now - start
}

#[test]
fn r10_the_others_move_up_to_a_stranded_replica_which_then_votes_again() {
    for (n, replica) in [(4, 1), (4, 3), (7, 5)] {
        let mut cluster = Cluster::new(n);
        cluster.run(8_000);
        assert!(time_to_follow(&mut cluster, replica) < Duration::from_millis(700));
        // Its vote is needed now.
        [0, 2].into_iter().take(cluster.genesis.max_faulty()).for_each(|id| cluster.crash(id));
        cluster.submit_to_all("a");
        cluster.run_until(100, |cluster| cluster.all_executed(1));
    }
}

#[test]
fn r10_a_replica_that_restarts_stranded_is_followed() {
    let mut cluster = Cluster::new(4);
    strand(&mut cluster, 3);
    cluster.crash(3);
    cluster.run(10_000);
    assert_eq!(cluster.views(), [0; 3], "nobody follows a replica that is down");
    cluster.restart(3);
    cluster.run_until(1_000, |cluster| cluster.entered(0..4, 1));
}

#[test]
fn r10_the_hold_grows_each_time_that_the_same_replica_is_stranded() {
    let mut cluster = Cluster::new(4);
    let seconds = [3, 3, 3, 2].map(|replica| (time_to_follow(&mut cluster, replica).as_millis() + 250) / 1_000);
    assert_eq!(seconds, [2, 16, 128, 2]);
}

#[test]
fn r10_the_end_of_long_views_does_not_lengthen_the_hold() {
    let mut cluster = Cluster::new(4);
    for view in 0..5 {
        let primary = view % 4;
        cluster.run(20_000);
        cluster.isolate(primary, true);
        cluster.run_until(5_000, |cluster| cluster.entered((0..4).filter(|id| *id != primary), u64::from(view) + 1));
        cluster.isolate(primary, false);
        cluster.run_until(600, |cluster| cluster.entered(0..4, u64::from(view) + 1));
    }
    assert!(time_to_follow(&mut cluster, 3) < Duration::from_millis(2_100));
}

/// The view of the correct replicas after a time in which replica 3 tells the `targets` of each view that it is stranded. Its
/// VIEW-CHANGE also goes to the `supporters`.
fn views_forced(milliseconds: u64, targets: fn(u32) -> Vec<u32>, supporters: &[u32]) -> u64 {
    let mut cluster = Cluster::new(4);
    let status = cluster.replica(3).status();
    cluster.crash(3);
    for _ in 0..milliseconds / 100 {
        let view = cluster.replica(0).view().next();
        let change = signed::view_change(&cluster, view.0, vec![], 3);
        let targets = targets(view.0 as u32 - 1);
        for to in targets.iter().chain(supporters) {
            cluster.inject(3, *to, Message::ViewChange(change.clone()));
        }
        for to in targets {
            cluster.inject(3, to, Message::Status(Status { view, active: false, ..status.clone() }));
        }
        cluster.run(100);
    }
    assert!(cluster.entered(0..3, cluster.views()[0]), "{}", cluster.describe());
    cluster.views()[0]
}

#[test]
fn r10_a_faulty_replica_forces_ever_fewer_view_changes() {
    // After holds of 2 and 16 s.
    assert_eq!(views_forced(70_000, |_| vec![0, 1, 2], &[]), 2);
}

#[test]
fn r10_a_faulty_replica_cannot_use_the_shortest_hold_once_at_each_replica() {
    // After holds of 2 and 16 s.
    assert_eq!(views_forced(30_000, |view| vec![view % 3], &[0, 1, 2]), 2);
    // The primary of view 0 has not counted its end, so it follows after 2 s too. The next hold is 16 s.
    assert_eq!(views_forced(15_000, |view| vec![(view + 2) % 3], &[0, 1, 2]), 2);
}

#[test]
fn r10_a_faulty_replica_cannot_strand_another_by_claiming_to_be_stranded() {
    assert_eq!(views_forced(70_000, |_| vec![1], &[]), 0);
}
