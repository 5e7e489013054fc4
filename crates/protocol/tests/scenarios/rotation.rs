//! Tests that primaries take turns of equal length (R10, R18). The patience is 1 s, and the longest term 6 s.

use crate::cluster::pace::wish;
use crate::cluster::{Cluster, MS};
use pbft_message::*;
use pbft_protocol::agreement::*;

#[test]
fn r10_an_idle_cluster_does_not_rotate() {
    let mut cluster = Cluster::new(4);
    cluster.run(60_000);
    assert_eq!(cluster.views(), [0; 4]);
    cluster.submit_to_all("starts the term");
    assert_eq!(cluster.millis_until(7_000, |cluster| cluster.views() == [1; 4]), 6_001);
    cluster.run(60_000);
    assert!(cluster.entered(0..4, 1), "{}", cluster.describe());
}

#[test]
fn r10_the_term_of_a_large_cluster_lasts_a_patience_for_each_backup() {
    let seconds = [7, 8, 10].map(|replicas| {
        let mut cluster = Cluster::new(replicas);
        cluster.submit_to_all("starts the term");
        cluster.millis_until(11_000, |cluster| cluster.views().iter().all(|view| *view == 1)) / 1_000
    });
    assert_eq!(seconds, [6, 7, 9]);
}

#[test]
fn r10_a_busy_cluster_gives_each_replica_its_turn_and_reports_no_trouble() {
    let mut cluster = Cluster::with_exact_terms(4);
    assert_eq!(cluster.turns(), [(0, 60), (1, 60), (2, 60), (3, 60), (0, 60)]);
    assert_eq!(cluster.suspicions(), 0);
    for id in 0..4 {
        assert_eq!(cluster.departures(id), [1, 2, 3, 4, 5].map(|view| (view, Reason::TermOver)));
        assert_eq!(cluster.replica(id).view_change_count(), 0);
        assert_eq!(cluster.replica(id).timeout_report().causes, []);
        assert_eq!(cluster.requests_executed(id), cluster.requests.len());
    }
}

#[test]
fn r10_a_term_that_is_over_waits_for_a_checkpoint_for_at_most_an_eighth_of_its_length() {
    // There are five batches a second.
    let tenths = [33, 64].map(|checkpoint_interval| {
        let mut cluster = Cluster::with(4, Parameters { checkpoint_interval, ..Parameters::default() });
        cluster.serve_turn()
    });
    assert_eq!(tenths, [64, 67]);
}

/// A cluster whose second primary has worked for `millis`. Replicas do not know the length of the view in which they started.
fn in_second_view(millis: u64) -> Cluster {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.serve_turn();
    cluster.submit_spaced_to_all(1, millis);
    cluster
}

/// Ends view 1 with the wishes of replicas 0 and 2, as a liar can with the help of one correct replica.
fn cut_short(cluster: &mut Cluster) {
    for (from, to) in [(0, 1), (0, 2), (0, 3), (2, 0), (2, 1), (2, 3)] {
        cluster.inject(from, to, wish(2));
    }
    cluster.run_until(10, |cluster| cluster.entered(0..4, 2));
}

#[test]
fn r18_a_liar_that_shortens_a_correct_primarys_view_shortens_its_own() {
    let mut cluster = in_second_view(2_000);
    cut_short(&mut cluster);
    assert_eq!(cluster.turns(), [(2, 23), (3, 25), (0, 29), (1, 32)], "each term is an eighth longer");
}

#[test]
fn r18_a_term_is_never_shorter_than_the_patience() {
    let mut cluster = in_second_view(100);
    cut_short(&mut cluster);
    assert_eq!(cluster.turns(), [(2, 10), (3, 11)]);
}

#[test]
fn r18_a_view_that_its_primary_ends_does_not_shorten_the_next_term() {
    let endings: [fn(&mut Cluster); 3] =
        [|cluster| _ = cluster.hand_over(1), |cluster| cluster.crash(1), |cluster| cluster.convict(1)];
    for end in endings {
        let mut cluster = in_second_view(1_000);
        end(&mut cluster);
        cluster.run_until(600, |cluster| cluster.entered([0, 2, 3], 2));
        assert_eq!(cluster.turns(), [(2, 60)]);
    }
}

#[test]
fn r18_a_primary_that_commits_just_in_time_gets_its_turn_and_no_more() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.hold_proposals(1, 450);
    let turns: [_; 6] = cluster.turns();
    assert_eq!(turns, [(0, 60), (1, 60), (2, 60), (3, 60), (0, 60), (1, 60)]);
    assert_eq!(cluster.replica(3).progress().timeout, MS * 500);
}
