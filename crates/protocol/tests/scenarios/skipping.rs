//! Tests of which replicas lose their turn as the primary (R10).

use crate::cluster::Cluster;
use pbft_message::*;
use pbft_protocol::agreement::*;

/// The views for which replica 3 has sent VIEW-CHANGE.
fn views_asked_for(cluster: &Cluster) -> Vec<u64> {
    cluster.departures(3).into_iter().map(|(view, _)| view).collect()
}

/// Lets the primary hand over, and returns the next one.
fn next_primary(cluster: &mut Cluster) -> u32 {
    cluster.hand_over(cluster.primary());
    cluster.run(20);
    cluster.primary()
}

#[test]
fn r10_a_dead_replica_is_skipped_until_it_is_back() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.crash(1);
    assert_eq!(cluster.turns(), [(0, 60), (2, 60), (3, 60)]);
    assert_eq!(cluster.departures(3), [2, 3, 4].map(|view| (view, Reason::TermOver)));
    cluster.restart(1);
    assert_eq!(cluster.primaries(), [0, 1]);
    assert_eq!(cluster.suspicions(), 0);
}

#[test]
fn r10_a_proven_liar_is_skipped() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.convict(1);
    cluster.serve_turn();
    assert_eq!(cluster.departures(3), [(2, Reason::TermOver)]);
}

#[test]
fn r10_a_replica_that_lags_by_a_checkpoint_interval_is_skipped() {
    let mut cluster = Cluster::new(4);
    cluster.nodes[1].executor.stalled = true;
    cluster.serve_turn();
    assert_eq!(cluster.departures(3), [(2, Reason::TermOver)]);
}

#[test]
fn r10_a_replica_that_is_about_to_stop_is_skipped() {
    let mut cluster = Cluster::new(4);
    assert!(cluster.hand_over(1));
    cluster.run(500);
    assert_eq!((next_primary(&mut cluster), views_asked_for(&cluster)), (2, vec![2]));
}

#[test]
fn r18_a_primary_that_lets_a_request_wait_for_a_timeout_is_skipped_for_512_timeouts() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.hold_proposals(0, 550);
    assert_eq!(cluster.primaries(), [0]);
    cluster.hold_proposals(0, 1);
    let mut round = |pause| {
        cluster.run(pause);
        while cluster.primary() != 3 {
            next_primary(&mut cluster);
        }
        next_primary(&mut cluster)
    };
    assert_eq!([1_000, 253_000, 3_000].map(&mut round), [1, 1, 0]);
}

#[test]
fn r18_a_primary_that_follows_a_slow_view_gets_no_strike() {
    let mut cluster = Cluster::with_exact_terms(4);
    for id in 0..2 {
        cluster.hold_proposals(id, 550);
        assert_eq!(cluster.primaries(), [id]);
    }
    cluster.hold_proposals(1, 1);
    cluster.run(1_000);
    assert_eq!([(); 2].map(|()| next_primary(&mut cluster)), [3, 1], "replica 0 alone is skipped");
}

#[test]
fn r10_at_most_f_replicas_are_skipped_and_the_faulty_ones_first() {
    let mut cluster = Cluster::new(7);
    cluster.crash(2);
    cluster.convict(4);
    for id in [1, 3] {
        cluster.with_replica(id, |replica, _| replica.decline_to_lead());
    }
    cluster.run(2_000);
    assert_eq!([(); 3].map(|()| next_primary(&mut cluster)), [1, 3, 5]);
    assert_eq!(views_asked_for(&cluster), [1, 3, 5]);
}

#[test]
fn r10_a_liar_and_one_correct_replica_cannot_have_another_skipped() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.filter = Box::new(|from, _, message| match message {
        Message::Pace(pace) if from >= 2 => vec![Message::Pace(Pace { avoided: vec![ReplicaId(1)], ..pace })],
        other => vec![other],
    });
    assert_eq!(cluster.primaries(), [0, 1]);
}

#[test]
fn r10_replicas_that_disagree_about_whom_to_skip_meet_in_one_view() {
    for informed in [0..1, 0..2, 2..4] {
        let mut cluster = Cluster::with_exact_terms(4);
        let is_informed = informed.clone();
        cluster.filter = Box::new(move |_, to, message| match message {
            Message::Pace(pace) if is_informed.contains(&to) => vec![Message::Pace(Pace { avoided: vec![ReplicaId(1)], ..pace })],
            other => vec![other],
        });
        cluster.serve_turn();
        let view = if informed.len() == 1 { 1 } else { 2 };
        assert!(cluster.entered(0..4, view), "{informed:?}: {}", cluster.describe());
        assert_eq!(cluster.suspicions(), 0);
    }
}
