//! Tests of replicas that decline to lead (R10).

use crate::cluster::Cluster;
use pbft_message::{Message, Status};
use pbft_protocol::agreement::Reason;

/// A cluster in which these replicas decline, after the time in which that becomes known.
fn with_declining(mut cluster: Cluster, ids: &[u32]) -> Cluster {
    for id in ids {
        cluster.with_replica(*id, |replica, _| replica.decline_to_lead());
    }
    cluster.run(1_500);
    cluster
}

fn assert_no_trouble(cluster: &Cluster) {
    assert_eq!(cluster.suspicions(), 0);
    for id in cluster.alive() {
        assert_eq!(cluster.replica(id).view_change_count(), 0, "{:?}", cluster.departures(id));
        assert_eq!(cluster.replica(id).timeout_report().causes, []);
    }
}

#[test]
fn r10_one_replica_that_declines_resigns_while_idle_and_is_then_skipped() {
    let mut cluster = with_declining(Cluster::with_exact_terms(4), &[0]);
    assert_eq!(cluster.departures(3), [(1, Reason::Declined)]);
    assert_eq!(cluster.turns(), [(1, 60), (2, 60), (3, 60), (1, 60)]);
    assert_no_trouble(&cluster);
}

#[test]
fn r10_of_2f_replicas_that_decline_f_are_skipped_and_the_others_lead_for_the_patience() {
    let mut cluster = with_declining(Cluster::with_exact_terms(4), &[1, 2]);
    assert_eq!(cluster.turns(), [(0, 60), (2, 10), (3, 60)]);
    assert_no_trouble(&cluster);

    let mut cluster = with_declining(Cluster::with_exact_terms(7), &[1, 2, 3, 4]);
    assert_eq!(cluster.turns(), [(0, 60), (3, 10), (4, 10), (5, 60)]);
    assert_no_trouble(&cluster);
}

#[test]
fn r10_if_all_replicas_decline_the_views_do_not_spin_whatever_a_liar_claims() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.filter = Box::new(|from, _, message| match message {
        Message::Status(status) if from == 0 => vec![Message::Status(Status { asks: Some(1), ..status })],
        other => vec![other],
    });
    let mut cluster = with_declining(cluster, &[0, 1, 2, 3]);
    cluster.run(20_000);
    assert!(cluster.entered(0..4, 1), "{}", cluster.describe());
    assert_eq!(cluster.turns(), [(1, 10), (2, 10), (3, 10), (1, 10)]);
    cluster.run(10);
    assert!(cluster.all_executed(cluster.requests.len()));
    assert_no_trouble(&cluster);
}

#[test]
fn r10_quick_restarts_do_not_leave_the_office_with_a_replica_that_declines() {
    let mut cluster = with_declining(Cluster::new(4), &[0]);
    for id in 1..4 {
        cluster.run_until(1_000, |cluster| cluster.entered(0..4, id.into()));
        cluster.run(10);
        cluster.reboot(id);
    }
    cluster.run(3_000);
    assert_eq!(cluster.views(), [5; 4]);
}

#[test]
fn r10_a_replica_that_declines_leads_briefly_while_a_dead_one_is_skipped() {
    let mut cluster = Cluster::with_exact_terms(4);
    cluster.crash(2);
    let mut cluster = with_declining(cluster, &[1]);
    assert_eq!(cluster.turns(), [(0, 60), (1, 10), (3, 60)]);
}

#[test]
fn r10_a_replica_that_declines_first_serves_the_clients_that_its_predecessor_left_waiting() {
    let mut cluster = with_declining(Cluster::new(4), &[1, 2, 3]);
    cluster.drop_messages(|from, _, message| from == 0 && message.name() == "pre-prepare");
    cluster.submit_to_all("ignored by replica 0");
    assert_eq!(cluster.millis_until(2_000, |cluster| cluster.all_executed(1)) / 100, 10);
    assert_eq!(cluster.views(), [2; 4]);
}

#[test]
fn r10_without_rotation_a_replica_that_declines_resigns_after_the_patience() {
    let mut cluster = with_declining(Cluster::new(4).with_protocol_version(2), &[0, 1]);
    assert_eq!(cluster.turns(), [(0, 10), (1, 10)]);
    cluster.submit_spaced_to_all(20, 1_000);
    assert!(cluster.entered(0..4, 2), "{}", cluster.describe());
}
